/**
 * Runs scripts and caches them by digest.
 *
 * Invariant: like EXEC, a script writes one batch, so a crash keeps all of its writes or none. A script that raises an error
 * keeps its earlier writes, as in Redis. A script that is stopped, by the time limit or a VM failure, writes nothing. Its
 * commands run like any others, with the permissions of its user.
 */

import { Loads } from '@orbitkv/engine'
import type { Log } from '@orbitkv/runtime'
import type { RedisLimits } from '../config.ts'
import type { Call } from '../core/command.ts'
import { noReplicas } from '../core/conditions.ts'
import type { Script } from '../core/services.ts'
import { runAtomically } from '../core/transaction.ts'
import { Arguments } from '../protocol/arguments.ts'
import { CommandError } from '../protocol/command-error.ts'
import type { Reply } from '../protocol/reply.ts'
import { latin1 } from '../protocol/text.ts'
import { mayPrefix, textRequest } from './lua-driver.ts'
import { instructionsPerTick, type LuaHost, LuaMachine, LuaMachineFailed } from './lua-machine.ts'
import { LuaReply } from './lua-reply.ts'
import { Bytes, ValueReader, valueKinds } from './lua-values.ts'
import { readScript, sha1, unlessInvalid } from './script.ts'
import { type WasmModule, wasm } from './wasm.ts'

/** A script that is running. */
interface Run {
  readonly script: Script
  readonly call: Call
  readonly mayWrite: boolean
  /** False if `maxmemory` was exceeded when the script started. It may then not run commands that need more memory. */
  readonly mayGrow: boolean
  endsAtMs: number
  ticksLeft: number
  /** The script is stopped when only this many ticks are left. */
  ticksWithheld: number
}

/** Thrown when a script exceeds its time or instruction limit. */
class ScriptStopped extends Error {
  override readonly name = 'ScriptStopped'
}

/**
 * Limits the work of compiling a script, because some source text takes quadratic time. This many ticks are about 300
 * million loop iterations.
 */
const compileTicksMax = 20_000
/** Scripts are evicted several at a time, since each iteration of a set first passes over its deleted entries. */
const filledAfterEviction = 0.999
const reportMs = 5
/** A script that has run more instructions is too costly to repeat after a miss, so its further reads wait for the disk. */
const repeatedInstructionsMax = 1_000_000
const guessedInstructionsMin = 200_000
const compileMode = Buffer.from('compile')
const runMode = Buffer.from('run')
const logLevels = ['debug', 'debug', 'info', 'warn'] as const
/** The size limit for data passed to or from the VM. Such data must fit in the VM's memory several times over. */
const transferBytesMax = 16 * 1024 * 1024

export class Scripts implements LuaHost {
  /** Lets scripts run commands that are flagged `noscript`. Set by DEBUG. */
  mayRunAll = false
  /** Called every few milliseconds while a script runs, with its remaining time. */
  onBusy: (remainingMs: number) => void = () => {}
  readonly #module: WasmModule
  readonly #limits: RedisLimits
  readonly #log: Log
  readonly #byDigest = new Map<string, Script>()
  /** The scripts cached only by EVAL, least recently used first. They can be evicted. */
  readonly #evictable = new Set<Script>()
  /** The cached scripts that have run only on other servers, and may not compile. */
  readonly #uncompiled = new Set<Script>()
  readonly #reply = new LuaReply(transferBytesMax)
  readonly #arguments = new Arguments()
  readonly #list = new Bytes()
  #bytes = 0
  #compileTicksLeft = 0
  #reportedAtMs = 0
  #machine: LuaMachine | undefined
  #run: Run | undefined
  /** The source of the script being compiled or run. */
  #text: Uint8Array = runMode

  constructor(module: WasmModule, limits: RedisLimits, log: Log) {
    this.#module = module
    this.#limits = limits
    this.#log = log
  }

  /** Whether the current command was called by a script. */
  get isRunning(): boolean {
    return this.#run !== undefined
  }

  /** The total size of the cached scripts. */
  get bytes(): number {
    return this.#bytes
  }

  get count(): number {
    return this.#byDigest.size - this.#uncompiled.size
  }

  find(digest: string): Script | undefined {
    const script = this.#use(digest.toLowerCase())
    if (script === undefined || !this.#uncompiled.has(script)) return script
    return unlessInvalid(() => this.load(script.source, false))
  }

  /** Caches a script that may be evicted, and takes over its source. It is compiled only if it is looked up. */
  keep(source: Uint8Array): Script | undefined {
    const script = unlessInvalid(() => readScript(source))
    const known = script && this.#use(script.digest)
    if (script === undefined || known !== undefined) return known
    if (this.#add(script, false)) this.#uncompiled.add(script)
    return script
  }

  #use(digest: string): Script | undefined {
    const script = this.#byDigest.get(digest)
    if (script !== undefined && this.#evictable.delete(script)) this.#evictable.add(script)
    return script
  }

  /**
   * Compiles a script and caches a copy of it. With `isPinned`, it stays cached until `flush`, or is rejected if it does
   * not fit. Otherwise it may be evicted.
   */
  load(source: Uint8Array, isPinned: boolean): Script {
    const digest = sha1(source)
    const known = this.#use(digest)
    if (known !== undefined && this.#uncompiled.has(known)) this.#remove(known)
    else if (known !== undefined) {
      if (isPinned) this.#evictable.delete(known)
      return known
    }
    const script = readScript(source.slice(), digest)
    this.#fill(script, [], compileMode)
    this.#compileTicksLeft = compileTicksMax
    let error: string | undefined
    this.#withMachine((machine) =>
      machine.run(this.#list, 0, (memory, start, end) => {
        error = readOutcome(new ValueReader(memory, start, end)).error
      }),
    )
    if (error !== undefined) throw new CommandError(error)
    if (this.#add(script, isPinned) || !isPinned) return script
    throw new CommandError(`OOM the script cache is limited to ${this.#limits.scriptsBytesMax} bytes`)
  }

  /** Returns false if the script does not fit. */
  #add(script: Script, isPinned: boolean): boolean {
    if (!this.#evictFor(script.bytes)) return false
    this.#byDigest.set(script.digest, script)
    this.#bytes += script.bytes
    if (!isPinned) this.#evictable.add(script)
    return true
  }

  #remove(script: Script): void {
    this.#evictable.delete(script)
    this.#uncompiled.delete(script)
    this.#byDigest.delete(script.digest)
    this.#bytes -= script.bytes
  }

  /** Evicts scripts to make space for `bytes`. Returns whether there is enough. */
  #evictFor(bytes: number): boolean {
    const { scriptsBytesMax } = this.#limits
    if (this.#bytes + bytes <= scriptsBytesMax) return true
    for (const script of this.#evictable) {
      if (this.#bytes + bytes <= scriptsBytesMax * filledAfterEviction) break
      this.#remove(script)
    }
    return this.#bytes + bytes <= scriptsBytesMax
  }

  /** Empties the script cache. */
  flush(): void {
    this.#byDigest.clear()
    this.#evictable.clear()
    this.#uncompiled.clear()
    this.#bytes = 0
    this.#machine = undefined
  }

  /** Runs a script and encodes its reply. Its `keyCount` keys start at argument `first`, and its other arguments follow them. */
  run(call: Call, script: Script, first: number, keyCount: number, mayWrite: boolean): void {
    const { arguments: outer, reply, session, isInTransaction, databases } = call
    const { lastCommand, database } = session
    this.#fill(script, spansOf(outer, first), runMode)
    const endsAtMs = call.server.clock.monotonic() + this.#limits.scriptMs
    const ticksLeft = Math.ceil(this.#limits.scriptInstructionsMax / instructionsPerTick)
    this.#run = {
      script,
      call,
      mayWrite,
      mayGrow: mayGrow(call, script, mayWrite),
      endsAtMs,
      ticksLeft,
      ticksWithheld: 0,
    }
    this.#reply.useProtocol(2)
    call.reply = this.#reply
    call.isInTransaction = true
    try {
      runAtomically(call, () => {
        this.#withMachine((machine) =>
          machine.run(this.#list, keyCount, (memory, start, end) =>
            replyOutcome(reply, script, new ValueReader(memory, start, end)),
          ),
        )
      })
    } finally {
      this.#run = undefined
      call.reply = reply
      call.arguments = outer
      call.isInTransaction = isInTransaction
      session.lastCommand = lastCommand
      session.database = database
      databases.enter(call, session)
    }
  }

  /** The running script has got a guessed reply, on which it may loop for ever. It may run about as long again as it has. */
  limitAfterGuess(): void {
    const run = this.#run as Run
    const usedTicks = this.#limits.scriptInstructionsMax / instructionsPerTick - run.ticksLeft
    run.ticksWithheld = Math.max(0, run.ticksLeft - usedTicks - guessedInstructionsMin / instructionsPerTick)
  }

  /** Gives the running script more time. */
  extend(ms: number): void {
    const run = this.#run as Run
    run.endsAtMs += ms
  }

  // ---- callbacks from the VM

  command(memory: Uint8Array, start: number, end: number): Bytes {
    const args = this.#arguments
    readList(args, memory, start, end)
    this.#reply.begin()
    const request = memory[args.start(0)] === 0 ? latin1(memory, args.start(0), args.end(0)) : ''
    if (request === textRequest) {
      this.#reply.bulk(this.#text, 0, this.#text.length)
      return this.#reply.value
    }
    const { call, mayWrite, mayGrow } = this.#run as Run
    const isQuestion = args.count > 1 && request === mayPrefix
    if (isQuestion) dropFirst(args)
    call.arguments = args
    if (isQuestion) call.executor.replyWhetherAllowed(call)
    else call.executor.runScripted(call, mayWrite, mayGrow)
    return this.#reply.value
  }

  log(level: number, text: string): void {
    // An attempt that misses takes back what it has queued.
    this.#run?.call.server.later(() => this.#log(logLevels[level] ?? 'info', `script log: ${text}`))
  }

  useProtocol(version: 2 | 3): void {
    this.#reply.useProtocol(version)
  }

  sha1(bytes: Uint8Array): string {
    return sha1(bytes)
  }

  tick(): void {
    const run = this.#run
    if (run === undefined) {
      if (--this.#compileTicksLeft > 0) return
      throw new CommandError('ERR Error compiling script (new function): the script is too complex')
    }
    const nowMs = run.call.server.clock.monotonic()
    if (--run.ticksLeft <= run.ticksWithheld || nowMs > run.endsAtMs) throw new ScriptStopped()
    if (this.#limits.scriptInstructionsMax - run.ticksLeft * instructionsPerTick > repeatedInstructionsMax)
      Loads.forbidRestart()
    if (nowMs - this.#reportedAtMs < reportMs) return
    this.#reportedAtMs = nowMs
    this.onBusy(run.endsAtMs - nowMs)
  }

  /**
   * Calls `use` with the VM, which is created if necessary. If a JavaScript exception unwinds through the VM, it is
   * discarded.
   */
  #withMachine(use: (machine: LuaMachine) => void): void {
    try {
      const machine = this.#machine ?? new LuaMachine(this.#module, this)
      this.#machine = undefined
      use(machine)
      this.#machine = machine
    } catch (error) {
      if (error instanceof ScriptStopped) throw new CommandError(this.#stoppedText())
      const isMemory = error instanceof LuaMachineFailed || error instanceof wasm.RuntimeError
      if (isMemory || error instanceof RangeError) {
        throw new CommandError(`ERR the script exceeded its memory limit; nothing was written (${error})`)
      }
      throw error
    }
  }

  #stoppedText(): string {
    const { digest } = (this.#run as Run).script
    return `ERR Script stopped: it ran longer than ${this.#limits.scriptMs} ms, nothing was written. script: ${digest}`
  }

  /** Builds the VM's input: the script's arguments, its digest and the mode. */
  #fill({ text, digest }: Script, given: readonly Uint8Array[], mode: Uint8Array): void {
    const list = this.#list
    this.#text = text
    list.clear()
    list.unsigned(given.length + 2)
    for (const bytes of [...given, Buffer.from(digest, 'latin1'), mode]) {
      if (text.length + list.length + bytes.length > transferBytesMax) {
        throw new CommandError(`ERR a script with its keys and arguments is limited to ${transferBytesMax} bytes`)
      }
      list.unsigned(bytes.length)
      list.copy(bytes)
    }
  }
}

/**
 * Whether a script may run commands that need more memory. As in Redis, this is decided once, when the script starts.
 * Throws if the script's shebang flags do not let it start under the current conditions.
 */
function mayGrow({ server }: Call, { flags }: Script, mayWrite: boolean): boolean {
  if (flags !== undefined && mayWrite && server.conditions.refusesWrites) throw new CommandError(noReplicas)
  if (!server.memoryLimit.isExceeded || flags?.has('allow-oom') === true) return true
  if (flags !== undefined && mayWrite) {
    throw new CommandError("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'")
  }
  return false
}

function spansOf(args: Arguments, first: number): Uint8Array[] {
  const spans: Uint8Array[] = []
  for (let index = first; index < args.count; index++) {
    spans.push(args.bytes.subarray(args.start(index), args.end(index)))
  }
  return spans
}

/** Parses a command's arguments in place in the VM's memory. */
function readList(args: Arguments, memory: Uint8Array, start: number, end: number): void {
  args.bytes = memory
  args.count = 0
  for (let at = start + 4; at < end; ) {
    const length = memory[at] | (memory[at + 1] << 8) | (memory[at + 2] << 16) | (memory[at + 3] << 24)
    args.add(at + 4, at + 4 + length)
    at += 4 + length
  }
}

function dropFirst(args: Arguments): void {
  args.starts.copyWithin(0, 1, args.count)
  args.ends.copyWithin(0, 1, args.count)
  args.count--
}

interface Outcome {
  /** The error message, or undefined on success. */
  readonly error: string | undefined
  readonly line: string | undefined
  readonly hasValue: boolean
}

/** Reads the status part of the driver's result (lua-driver.ts), and leaves `reader` at the script's return value. */
function readOutcome(reader: ValueReader): Outcome {
  const { kind, length: count } = reader.header()
  if (kind !== valueKinds.array) {
    if (kind === valueKinds.scriptError) reader.skip(4)
    const text = reader.text(kind === valueKinds.scriptError ? count - 4 : count)
    return { error: text.startsWith('ERR ') ? text : `ERR ${text}`, line: undefined, hasValue: false }
  }
  reader.header()
  const protocol = reader.integer()
  if (protocol !== 0n) {
    reader.hasBooleans = protocol === 3n
    return { error: undefined, line: undefined, hasValue: count > 1 }
  }
  const error = reader.text(reader.header().length)
  return { error, line: count > 2 ? reader.text(reader.header().length) : undefined, hasValue: false }
}

function replyOutcome(reply: Reply, { digest, text }: Script, reader: ValueReader): void {
  const { error, line, hasValue } = readOutcome(reader)
  if (error === undefined) {
    if (hasValue) reader.reply(reply)
    else reply.null()
    return
  }
  // Lua loses the line number in a tail call, but in a one-line script it must be 1.
  const shown = line ?? (text.includes(0x0a) ? undefined : '1')
  reply.error(
    shown === undefined ? `${error} script: ${digest}` : `${error} script: ${digest}, on @user_script:${shown}.`,
  )
}
