/** `orbit config check` and `orbit config show`. */

import { formatBytes, formatDuration, valueWithoutSecrets } from '@orbitkv/base'
import { type Configuration, type EffectiveValue, faultLine } from '../../config/load.ts'
import { configToml } from '../../config/to-toml.ts'
import { recordedValues } from '../../directory/recorded.ts'
import { escapeText, table } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'

const hidden = '***'

export async function config(given: Context): Promise<number> {
  const checksFiles = given.args.operand(0) !== 'show' && !given.args.on('skip-files')
  const context = checksFiles
    ? { ...given, config: await (await import('./config-files.ts')).checkFiles(given.config, given.clock, given.env) }
    : given
  const { args, config, output, json } = context
  const failed = config.faults.length > 0
  if (json) await output.json(configJson(config))
  else if (args.operand(0) === 'show') await output.text(configToml(config, recordComments(config)))
  else await output.lines(checkLines(context))
  // `show` still prints the valid settings, and reports the errors on standard error.
  if (failed && !json && args.operand(0) === 'show')
    for (const fault of config.faults) context.notes.line(`orbit: ${faultLine(fault)}`)
  return failed ? exitCodes.config.code : exitCodes.ok.code
}

function recordComments(config: Configuration): ReadonlyMap<string, string> {
  return new Map(
    [...recordedValues(config)].map(([key, { option, value, origin }]) => [
      key,
      `Commands use ${option} = ${value} from ${escapeText(origin)}. A server does not.`,
    ]),
  )
}

function checkLines({ config, output }: Context): string[] {
  const { styles } = output
  const { faults, notes } = config
  const lines: string[] = []
  for (const fault of faults) lines.push(`${styles.bad('error')}  ${faultLine(fault)}`)
  for (const { key, origin, note, remedy } of notes)
    lines.push(`${styles.accent('note')}   ${origin.label}: ${key}: ${note}${remedy ? `; ${remedy}` : ''}`)
  if (faults.length + notes.length > 0) lines.push('')
  const acted = [...config.values.values()].filter(
    ({ key, origin }) => key.later === undefined || origin.kind !== 'default',
  )
  lines.push(
    ...table([
      ['key', 'value', 'from'],
      ...acted.map((value) => [value.key.path, shownValue(value), value.origin.label]),
    ]),
    '',
  )
  const file = config.file === undefined ? 'no configuration file' : config.file
  lines.push(
    faults.length === 0
      ? `${styles.good('ok')}: ${file}`
      : `${styles.bad(`${faults.length} ${faults.length === 1 ? 'error' : 'errors'}`)}: ${file}`,
  )
  return lines
}

function shownValue({ key, value }: EffectiveValue): string {
  if (key.isSecret && value !== '') return hidden
  if (typeof value === 'number' && key.setting.kind === 'bytes') return formatBytes(value)
  if (typeof value === 'number' && key.setting.kind === 'duration') return formatDuration(value)
  return value === '' ? '""' : escapeText(valueWithoutSecrets(String(value)))
}

function configJson(config: Configuration): unknown {
  const recorded = recordedValues(config)
  return {
    ok: config.faults.length === 0,
    file: config.file ?? null,
    faults: config.faults.map(({ key, value, origin, fault }) => ({
      key,
      value: value ?? null,
      origin: origin.label,
      fault,
    })),
    notes: config.notes.map(({ key, origin, note }) => ({ key, origin: origin.label, note })),
    values: [...config.values.values()].map(({ key, value, origin }) => ({
      key: key.path,
      value: key.isSecret && value !== '' ? hidden : typeof value === 'string' ? valueWithoutSecrets(value) : value,
      origin: origin.label,
      variable: key.aliases[0] ?? key.env,
      acts: key.later === undefined,
      recorded: recorded.get(key.path),
    })),
  }
}
