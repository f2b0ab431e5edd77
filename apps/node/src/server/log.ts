/** The server's log on standard error: text, or one JSON document per line with --log-format json. */

import { OrbitError, withoutSecrets } from '@orbitkv/base'
import type { Clock, Log, LogLevel } from '@orbitkv/runtime'
import type { Styles } from '../styles.ts'
import { escapeText } from '../text.ts'

export type LogFormat = 'human' | 'json'

export interface LoggerOptions {
  readonly notes: { line(text: string): void; readonly styles: Styles }
  readonly clock: Clock
  readonly format: LogFormat
  /** Enables `debug` lines and stack traces. */
  readonly debug: boolean
  /** The least important level that is written, unless `debug` is set. Default: `info`. */
  readonly level?: LogLevel
}

const levels: readonly LogLevel[] = ['debug', 'info', 'warn', 'error']

/** The structured fields of a log line. */
export type LogFields = Readonly<Record<string, string | number | boolean>>

export interface Logger {
  /** The interface that lower-level packages accept. */
  readonly log: Log
  /** Logs a message with structured fields. */
  tell(level: LogLevel, message: string, fields?: LogFields): void
}

export function makeLogger(options: LoggerOptions): Logger {
  const leastRank = options.debug ? 0 : levels.indexOf(options.level ?? 'info')
  const tell = (level: LogLevel, message: string, fields: LogFields = {}): void => {
    if (levels.indexOf(level) < leastRank) return
    const safe = Object.entries(fields).map(([name, value]) => [
      name,
      typeof value === 'string' ? withoutSecrets(value) : value,
    ])
    const format = options.format === 'json' ? jsonLine : humanLine
    options.notes.line(format(options, level, withoutSecrets(message), Object.fromEntries(safe)))
  }
  return {
    tell,
    log: (level, message, error) => tell(level, message, error === undefined ? {} : errorFields(error, options.debug)),
  }
}

/** A logger for a worker thread. `write` forwards each entry to the thread that prints it. */
export function makeRemoteLogger(
  write: (level: LogLevel, message: string, fields: LogFields) => void,
  debug: boolean,
): Logger {
  return {
    tell: (level, message, fields = {}) => write(level, message, fields),
    log: (level, message, error) => write(level, message, error === undefined ? {} : errorFields(error, debug)),
  }
}

function jsonLine({ clock }: LoggerOptions, level: LogLevel, message: string, fields: LogFields): string {
  return JSON.stringify({ time: new Date(clock.now()).toISOString(), level, message, ...fields })
}

/** Users and scripts choose parts of messages and fields, which must not forge a line or drive the terminal. */
function humanLine({ clock, notes }: LoggerOptions, level: LogLevel, message: string, fields: LogFields): string {
  const { styles } = notes
  const time = new Date(clock.now()).toISOString().slice(0, 23).replace('T', ' ')
  const label = level === 'error' || level === 'warn' ? styles.bad(level.padEnd(5)) : level.padEnd(5)
  const rest = Object.entries(fields).map(([name, value]) => `${name}=${quoted(value)}`)
  return [styles.dim(time), label, escapeText([message, ...rest].join(' '))].join(' ')
}

function quoted(value: string | number | boolean): string {
  return typeof value === 'string' && /[\s"=]/.test(value) ? JSON.stringify(value) : String(value)
}

function errorFields(error: unknown, debug: boolean): LogFields {
  const raw = error instanceof Error ? error.message : String(error)
  const code = error instanceof OrbitError ? { code: error.code } : {}
  const stack = debug && error instanceof Error && error.stack !== undefined ? { stack: error.stack } : {}
  return { ...code, error: raw.replaceAll(/\s*\n\s*/g, ' '), ...stack }
}
