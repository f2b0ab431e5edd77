/** Generates help text from the command definitions and the exit codes. */

import type { Styles } from '../../styles.ts'
import { wrap } from '../../text.ts'
import { exitCodes } from '../exit-codes.ts'
import { type Command, type Flag, flagLabel, type Operand } from './command.ts'

const lineCharsMax = 100

/** `orbit help`: the list of commands. */
export function overviewHelp(commands: readonly Command[], version: string, styles: Styles): string {
  const width = Math.max(...commands.map(({ name }) => name.length)) + 2
  return [
    `${styles.bold(`OrbitKV ${version}`)}: a durable key-value store, embedded or served.`,
    '',
    `${styles.bold('Usage')}`,
    '  orbit COMMAND [FLAGS]',
    '',
    styles.bold('Commands'),
    ...commands.map(({ name, summary }) => `  ${styles.accent(name.padEnd(width))}${summary}`),
    '',
    styles.bold('First steps'),
    '  orbit serve                       start a server on ./data and port 7379',
    '  orbit put --url redis://127.0.0.1:7379 greeting hello',
    '  orbit get --url redis://127.0.0.1:7379 greeting',
    '',
    '`orbit help COMMAND` shows flags and examples; `orbit config check` shows the configuration.',
    '',
  ].join('\n')
}

/** Renders `orbit help COMMAND`. `envOf` returns the environment variable of a configuration key. */
export function commandHelp(
  command: Command,
  styles: Styles,
  envOf: (configKey: string) => string | undefined,
): string {
  const lines = [
    `${styles.bold(`orbit ${command.name}`)}: ${command.summary}`,
    '',
    styles.bold('Usage'),
    `  ${usageLine(command)}`,
    '',
  ]
  for (const paragraph of command.description) lines.push(...wrap(paragraph, lineCharsMax), '')
  if (command.operands.length > 0)
    lines.push(
      styles.bold('Arguments'),
      ...entries(
        command.operands.map((operand) => [operand.name, operandHelp(operand)]),
        styles,
      ),
      '',
    )
  lines.push(
    styles.bold('Flags'),
    ...entries(
      command.flags.map((flag) => [flagLabel(flag), flagHelp(flag, envOf)]),
      styles,
    ),
    '',
  )
  lines.push(styles.bold('Examples'))
  for (const { line, does } of command.examples) lines.push(`  ${styles.dim(`# ${does}`)}`, `  ${line}`)
  lines.push('', styles.bold('Exit codes'))
  for (const { code, means } of exitsOf(command)) lines.push(...hang(String(code), 7, means, styles))
  return `${lines.join('\n')}\n`
}

/** The usage line, such as `orbit put KEY VALUE [FLAGS]`. */
export function usageLine(command: Command): string {
  const operands = command.operands.map(({ name, required, many }) => {
    const dots = many === true ? '...' : ''
    return required ? `${name}${dots}` : `[${name}${dots}]`
  })
  return ['orbit', command.name, ...operands, '[FLAGS]'].join(' ')
}

/** A command's own exit codes and the common ones, sorted. */
export function exitsOf(command: Command): { code: number; means: string }[] {
  return [
    exitCodes.ok,
    exitCodes.usage,
    exitCodes.config,
    exitCodes.internal,
    exitCodes.interrupted,
    exitCodes.terminated,
    ...command.exits.map((name) => exitCodes[name]),
  ]
    .sort((a, b) => a.code - b.code)
    .map(({ code, means }) => ({ code, means }))
}

/** A flag's help text, with its choices, default, environment variable and configuration key. */
export function flagHelp(flag: Flag, envOf: (configKey: string) => string | undefined): string {
  const notes = flag.choices === undefined ? [] : [flag.choices.join('|')]
  if (flag.default !== undefined) notes.push(`default ${flag.default}`)
  const env = flag.env ?? (flag.configKey === undefined ? undefined : envOf(flag.configKey))
  if (env !== undefined) notes.push(`variable ${env}`)
  if (flag.configKey !== undefined) notes.push(`key ${flag.configKey}`)
  return notes.length === 0 ? flag.help : `${flag.help} (${notes.join(', ')})`
}

export function operandHelp(operand: Operand): string {
  return operand.choices === undefined ? operand.help : `${operand.help} (${operand.choices.join(', ')})`
}

function entries(pairs: readonly (readonly [string, string])[], styles: Styles): string[] {
  const width = Math.min(28, Math.max(...pairs.map(([label]) => label.length)) + 4)
  return pairs.flatMap(([label, help]) => hang(label, width, help, styles))
}

/** A label followed by text with a hanging indent. A long label gets its own line. */
function hang(label: string, width: number, text: string, styles: Styles): string[] {
  const lines = wrap(text, lineCharsMax - width)
  const margin = ' '.repeat(width)
  if (label.length + 4 > width) return [`  ${styles.accent(label)}`, ...lines.map((line) => margin + line)]
  return lines.map((line, index) =>
    index === 0 ? `  ${styles.accent(label)}${' '.repeat(width - 2 - label.length)}${line}` : margin + line,
  )
}
