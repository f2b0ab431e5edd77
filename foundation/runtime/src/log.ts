/** The logging callback that components receive. Whoever starts a component decides what is shown and where. */

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'

export type Log = (level: LogLevel, message: string, error?: unknown) => void
