/**
 * MONITOR: connections that are shown the commands of all others.
 *
 * What must hold: secrets are never shown, nor what operators do, as in Redis; a command is shown behind its reply, and one that runs
 * others (EVAL) before them, but EXEC after them. Who does not read is cut as one who listens to channels, and of a large command only
 * the beginning is shown: to quote all of it would hold everybody up for seconds. Commands that came from another worker are shown by
 * that one.
 */

import type { Arguments } from '../protocol/arguments.ts'
import type { Call, Command } from './command.ts'
import type { Session } from './session.ts'
import type { ServerView } from './view.ts'

/** Of the arguments of one command. */
const shownBytesMax = 64 * 1024

export class Monitors {
  /** While it is false nothing else here need be asked. */
  isOn = false
  readonly #server: ServerView
  readonly #sessions = new Set<Session>()

  constructor(server: ServerView) {
    this.#server = server
  }

  add(session: Session): void {
    session.isMonitor = true
    this.#sessions.add(session)
    this.isOn = true
  }

  /** The connection is gone, or wants no more of it. */
  forget(session: Session): void {
    if (!session.isMonitor) return
    session.isMonitor = false
    this.#sessions.delete(session)
    this.isOn = this.#sessions.size > 0
  }

  /** Shows a command that is about to run; `from` is who sent it, if that is not the session. */
  note(command: Command, { arguments: found, session }: Call, from = addressOf(session)): void {
    if (session.isLane || command.flags.includes('admin')) return
    const shown = `${stamp(this.#server.clock.now())} [${session.database} ${from}]`
    const line = Buffer.from(`+${shown} ${quotedArguments(found, command.secretsFrom ?? found.count)}\r\n`, 'latin1')
    const tell = (): void => {
      for (const monitor of this.#sessions) this.#server.message(monitor, (reply) => reply.raw(line))
    }
    // What it runs is noted later than itself, and is to be shown before.
    this.#server.later(command.name === 'exec' ? () => this.#server.later(tell) : tell)
  }
}

function addressOf({ remote }: Session): string {
  return `${remote.host}:${remote.port}`
}

/** Seconds since 1970 with six digits behind the point. */
function stamp(nowMs: number): string {
  return (nowMs / 1000).toFixed(6)
}

function quotedArguments(found: Arguments, secretsFrom: number): string {
  const shown: string[] = []
  let leftBytes = shownBytesMax
  for (let place = 0; place < found.count; place++) {
    if (leftBytes <= 0) {
      shown.push(`"... (${found.count - place} more arguments)"`)
      break
    }
    const start = found.start(place)
    const bytes = Math.min(found.length(place), leftBytes)
    const hidden = found.length(place) - bytes
    const more = hidden > 0 ? `... (${hidden} more bytes)` : ''
    shown.push(place >= secretsFrom ? '"(redacted)"' : `"${escaped(found.bytes, start, start + bytes)}${more}"`)
    // Empty ones are shown, too.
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

/** As it may be typed into redis-cli again. */
function escaped(bytes: Uint8Array, start: number, end: number): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1')
  return text.replace(
    /[^ !#-[\]-~]/g,
    (character) => named[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
}
