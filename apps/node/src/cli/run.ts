/**
 * Runs one command line: finds the command, parses its arguments, loads the configuration and runs it. Any error
 * becomes one line on standard error and an exit code. Called by main.ts; all process state comes from `Host`.
 */

import { withoutSecrets } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { isFromImage, yieldMemoryToServer } from '../config/image.ts'
import { envOfKey } from '../config/keys.ts'
import { type Env, faultsLine, loadConfig } from '../config/load.ts'
import { cliErrors } from '../errors.ts'
import { escapeText } from '../text.ts'
import { version } from '../version.ts'
import type { Command } from './args/command.ts'
import { commandHelp, overviewHelp } from './args/help.ts'
import { type Arguments, findCommand, parseArguments } from './args/parse.ts'
import { commands } from './catalogue.ts'
import { exitCodeOf, exitCodes } from './exit-codes.ts'
import { type Interrupts, stoppedError } from './interrupts.ts'
import { runners } from './runners.ts'
import { showOpening } from './terminal/opening.ts'
import { type Notes, type Output, silentNotes } from './terminal/output.ts'

export interface Host {
  readonly env: Env
  readonly folder: string
  readonly input: AsyncIterable<Uint8Array>
  readonly output: Output
  readonly notes: Notes
  readonly clock: Clock
  readonly interrupts: Interrupts
}

/** Runs a command line and resolves to its exit code. Never rejects. */
export async function runOrbit(argv: readonly string[], host: Host): Promise<number> {
  const json = argv.includes('--json')
  const report: Reporting = { notes: host.notes, env: host.env, json }
  try {
    const code = await dispatch(argv, host, report)
    await host.output.flush()
    return code
  } catch (error) {
    return reportError(error, report)
  }
}

async function dispatch(argv: readonly string[], host: Host, report: Reporting): Promise<number> {
  const { json } = report
  const [name, ...rest] = argv
  if (name === undefined) {
    host.notes.write(overviewHelp(commands, version, host.notes.styles))
    return exitCodes.usage.code
  }
  if (name === '--version' || name === '-v' || name === 'version') {
    await (json ? host.output.json({ version, node: process.versions.node }) : host.output.lines([`orbit ${version}`]))
    return exitCodes.ok.code
  }
  if (name === '--help' || name === '-h') return help(undefined, host)
  if (name.startsWith('-'))
    throw cliErrors.unknown_command({ command: name, hint: 'write the command first, then its flags' })
  const command = findCommand(commands, name)
  const args = parseArguments(command, rest, host.env)
  if (args.on('help')) return help(command, host)
  if (command.name === 'help') return help(args.operand(0), host)
  return runCommand(command, args, host, report)
}

async function help(wanted: Command | string | undefined, { output }: Host): Promise<number> {
  const command = typeof wanted === 'string' ? findCommand(commands, wanted) : wanted
  await output.text(
    command === undefined
      ? overviewHelp(commands, version, output.styles)
      : commandHelp(command, output.styles, envOfKey),
  )
  return exitCodes.ok.code
}

async function runCommand(command: Command, args: Arguments, host: Host, report: Reporting): Promise<number> {
  const { json } = report
  const config = loadConfig({ env: host.env, folder: host.folder, args })
  if (command.name === 'serve' && config.effective('log.format').value === 'json') report.logClock = host.clock
  // The image's address needs a password only where it is listened on.
  const faults = config.faults.filter(({ origin }) => command.name === 'serve' || !isFromImage(origin.label, host.env))
  if (faults.length > 0 && command.needsNoConfig !== true) throw cliErrors.config_faults({ faults: faultsLine(faults) })
  if (command.name !== 'serve') await yieldMemoryToServer()
  const run = await runners[command.name]()
  const { interrupts } = host
  const progress = json ? silentNotes : host.notes
  // A server reports to its log instead.
  const endDisplay = command.name === 'serve' ? undefined : showOpening(progress, host.clock)
  const work = run({ ...host, args, config, json, progress })
    .finally(endDisplay)
    .catch(async (error: unknown) => {
      throw (await import('../config/written-paths.ts')).withSetting(error, config)
    })
  if (command.drains === true || command.drainingActions?.includes(args.operand(0)!)) return work
  // If the command cannot stop gracefully, stop waiting for it on interrupt. Its acknowledged writes are already
  // stored.
  const stopped = new Promise<never>((_, reject) => {
    const stop = () => reject(stoppedError(interrupts, 'the command did not finish'))
    interrupts.signal.addEventListener('abort', stop, { once: true })
  })
  return Promise.race([work, stopped])
}

export interface ReportOptions {
  readonly notes: Pick<Notes, 'line' | 'styles'>
  readonly env: Env
  readonly json: boolean
}

/** `logClock` is set once it is known that standard error is a server's log of JSON lines. */
type Reporting = ReportOptions & { logClock?: Clock }

/** Prints the error as one line or JSON document and returns the exit code. ORBIT_DEBUG adds the stack trace. */
export function reportError(error: unknown, { notes, env, json, logClock }: Reporting): number {
  const { code, retry, message } = errorInfo(error)
  const exit = exitCodeOf(code)
  if (code === 'cli.output_closed') return exit
  const document = json ? { error: { code, message, retry, exit } } : {}
  if (logClock !== undefined) {
    const time = new Date(logClock.now()).toISOString()
    notes.line(JSON.stringify({ time, level: 'error', message, code, ...document }))
  } else if (json) notes.line(JSON.stringify(document))
  else notes.line(`${notes.styles.bad('orbit:')} ${escapeText(message)} (${code})`)
  if ((env.ORBIT_DEBUG ?? '') !== '' && error instanceof Error) notes.line(withoutSecrets(describe(error)))
  return exit
}

function errorInfo(error: unknown): { code: string; retry: string; message: string } {
  const raw = withoutSecrets(error instanceof Error ? error.message : String(error)).replaceAll(/\s*\n\s*/g, ' ')
  // Match by code, not by class: another copy of @orbitkv/base has its own class.
  const { code, retry } = (error ?? {}) as { code?: unknown; retry?: unknown }
  if (typeof code === 'string' && typeof retry === 'string') return { code, retry, message: raw }
  const codeText = typeof code === 'string' && code.startsWith('base.') ? code : 'cli.internal'
  return {
    code: codeText,
    retry: 'no',
    message: `internal error: ${raw}; run again with ORBIT_DEBUG=1 and report the output`,
  }
}

function describe(error: Error): string {
  const cause = error.cause instanceof Error ? `\ncaused by ${describe(error.cause)}` : ''
  return `${error.stack ?? error.message}${cause}`
}
