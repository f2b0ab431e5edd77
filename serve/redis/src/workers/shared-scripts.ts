/** Makes a script that the connection's worker knows run on any shard, after a handover or a restart of its leader too. */

import type { Command } from '../core/command.ts'
import type { Script, ScriptRunner } from '../core/services.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { latin1 } from '../protocol/text.ts'
import { discardReply, type Lane } from './lane.ts'
import { laneCommand } from './lane-command.ts'
import type { Lanes } from './lanes.ts'

export class SharedScripts {
  readonly #scripts: ScriptRunner
  readonly #lanes: Lanes
  readonly #sent = new WeakMap<Script, WeakSet<Lane>>()

  constructor(scripts: ScriptRunner, lanes: Lanes) {
    this.#scripts = scripts
    this.#lanes = lanes
  }

  /** Caches the script of an EVAL here and, the first time, on the other servers. Only a server that needs it compiles it. */
  share({ name }: Command, args: Arguments): void {
    const script = name === 'eval' || name === 'eval_ro' ? this.#scripts.keep(args.copy(1)) : undefined
    if (script !== undefined && !this.#sent.has(script)) this.#lanes.broadcast((lane) => this.#sendOnce(script, lane))
  }

  /** Sends the script of an EVALSHA ahead of it. */
  sendAhead({ name }: Command, args: Arguments, lane: Lane): void {
    const script = name.startsWith('evalsha') ? this.#scripts.find(args.text(1)) : undefined
    if (script !== undefined) this.#sendOnce(script, lane)
  }

  #sendOnce(script: Script, lane: Lane): void {
    const lanes = this.#sent.get(script) ?? new WeakSet()
    if (lanes.has(lane)) return
    this.#sent.set(script, lanes.add(lane))
    lane.sendWords([laneCommand, 'SCRIPT', latin1(script.source, 0, script.source.length)], discardReply)
  }
}
