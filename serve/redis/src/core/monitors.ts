/**
 * MONITOR: streams the commands of all clients to monitoring connections.
 *
 * As in Redis, secrets and admin commands are never shown. A command is shown after its reply is encoded. EVAL is shown
 * before the commands it runs, and EXEC after them.
 *
 * The server that has a client's connection reports its commands, and the one that runs a script reports the script's. It sends
 * each line to the other servers that have monitors. A monitor on a worker's own port gets only the lines of that worker.
 *
 * A monitor that does not read is disconnected under the pub/sub output limit. Large commands are truncated, because quoting
 * them in full could block the server for seconds.
 */

import type { Arguments } from '../protocol/arguments.ts'
import type { Call, Command } from './command.ts'
import { isOnWorkerPort } from './ports.ts'
import type { Session } from './session.ts'
import type { ServerView } from './view.ts'

/** The limit on the arguments shown for one command. */
const shownBytesMax = 64 * 1024

export class Monitors {
  /** A fast check: while this is false, callers can skip `report`. */
  isOn = false
  /** The IDs of the other servers that have monitors. */
  readonly elsewhere = new Set<string>()
  readonly #server: ServerView
  readonly #ofAll = new Set<Session>()
  readonly #ofWorker = new Set<Session>()

  constructor(server: ServerView) {
    this.#server = server
  }

  /** The number of monitors here that want the lines of other servers. */
  get countForAll(): number {
    return this.#ofAll.size
  }

  add(call: Call): void {
    const { session } = call
    const sessions = isOnWorkerPort(call) ? this.#ofWorker : this.#ofAll
    session.isMonitor = true
    sessions.add(session)
    this.#update()
    this.#server.announceMonitors(session)
  }

  /** Stops monitoring for a connection that closed or was reset. */
  forget(session: Session): void {
    if (!session.isMonitor) return
    session.isMonitor = false
    this.#ofAll.delete(session)
    this.#ofWorker.delete(session)
    this.#update()
    this.#server.announceMonitors(session)
  }

  setElsewhere(server: string, hasMonitors: boolean): void {
    if (hasMonitors) this.elsewhere.add(server)
    else this.elsewhere.delete(server)
    this.#update()
  }

  #update(): void {
    this.isOn = this.#ofAll.size + this.#ofWorker.size + this.elsewhere.size > 0
  }

  /** Reports a command that is about to run. */
  report(command: Command, { arguments: args, session }: Call, isScripted = false): void {
    if ((session.isLane && !isScripted) || command.flags.includes('admin')) return
    const source = `[${session.database} ${isScripted ? 'lua' : addressOf(session)}]`
    const line = `${stamp(this.#server.clock.now())} ${source} ${quotedArguments(args, command.secretsFrom ?? args.count)}`
    const send = (): void => {
      this.#show(line, [...this.#ofAll, ...this.#ofWorker])
      if (this.elsewhere.size > 0) this.#server.sendToMonitors(line)
    }
    // For EXEC, defer the line a second time, so that it follows the lines of the queued commands, which are reported
    // later.
    this.#server.later(command.name === 'exec' ? () => this.#server.later(send) : send)
  }

  /** Shows a line of another server. */
  relay(line: string): void {
    this.#server.later(() => this.#show(line, this.#ofAll))
  }

  #show(line: string, monitors: Iterable<Session>): void {
    const bytes = Buffer.from(`+${line}\r\n`, 'latin1')
    for (const monitor of monitors) this.#server.message(monitor, (reply) => reply.raw(bytes))
  }
}

function addressOf({ remote }: Session): string {
  return `${remote.host}:${remote.port}`
}

/** Unix time in seconds, with six decimal places. */
function stamp(nowMs: number): string {
  return (nowMs / 1000).toFixed(6)
}

function quotedArguments(args: Arguments, secretsFrom: number): string {
  const shown: string[] = []
  let leftBytes = shownBytesMax
  for (let index = 0; index < args.count; index++) {
    if (leftBytes <= 0) {
      shown.push(`"... (${args.count - index} more arguments)"`)
      break
    }
    const start = args.start(index)
    const bytes = Math.min(args.length(index), leftBytes)
    const hidden = args.length(index) - bytes
    const more = hidden > 0 ? `... (${hidden} more bytes)` : ''
    shown.push(index >= secretsFrom ? '"(redacted)"' : `"${escaped(args.bytes, start, start + bytes)}${more}"`)
    // The extra byte makes empty arguments count toward the limit.
    leftBytes -= bytes + 1
  }
  return shown.join(' ')
}

const named: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
}

/** Escapes bytes so that the result can be pasted into redis-cli. */
function escaped(bytes: Uint8Array, start: number, end: number): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1')
  return text.replace(
    /[^ !#-[\]-~]/g,
    (character) => named[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
}
