/**
 * Hosts the Lua VM: Lua 5.1 as in Redis (with cjson, cmsgpack, struct and bit), compiled to WebAssembly by the
 * lua-redis-wasm package. The host provides a fixed-size memory, answers the VM's calls, and stops runaway scripts.
 *
 * Invariants:
 * - Code in the VM can reach only the functions provided here: no files, no clock and no JavaScript.
 * - The VM uses at most the memory that the module declares.
 * - When a script is stopped, the VM is discarded and the next script gets a new one, so none of its state survives.
 *
 * The module's own instruction-count hook raises an error that a script can catch. `#takeHook` replaces it with one that
 * throws through the whole VM. The encoding of values is described in the package's docs/abi.md, and the package version is
 * pinned.
 */

import { assert, MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { luaEntry, luaSetup } from './lua-driver.ts'
import { type Bytes, valueKinds } from './lua-values.ts'
import { type WasmImports, type WasmModule, type WasmTable, wasm } from './wasm.ts'

/** The callbacks that the VM needs from the script runner. */
export interface LuaHost {
  /** Runs the command encoded at `[start, end)` of the VM's memory, and returns its encoded reply. */
  command(memory: Uint8Array, start: number, end: number): Bytes
  log(level: number, text: string): void
  useProtocol(version: 2 | 3): void
  sha1(bytes: Uint8Array): string
  /** Called about every 100 instructions, and from long loops in C. Throws to stop the script. */
  tick(): void
}

/** The module exports in use. Pointers and lengths are in bytes. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer }
  readonly __indirect_function_table: WasmTable
  __wasm_call_ctors(): void
  set_compat(flags: number): void
  init(): number
  eval(result: number, script: number, scriptBytes: number): void
  eval_with_args(
    result: number,
    script: number,
    scriptBytes: number,
    list: number,
    listBytes: number,
    keys: number,
  ): void
  alloc(bytes: number): number
  free_mem(pointer: number): void
  setThrew(threw: number, value: number): void
  _emscripten_stack_restore(pointer: number): void
  emscripten_stack_get_current(): number
}

/** The VM ran out of memory or hit another unrecoverable error. */
export class LuaMachineFailed extends Error {
  override readonly name = 'LuaMachineFailed'
}

/**
 * Thrown to implement Lua's longjmp, and the only exception that is caught inside the VM. One instance is reused
 * because creating an Error is slow.
 */
const longJump = new Error('a longjmp escaped from the Lua VM')

export const instructionsPerTick = 100
const hookMaskCount = 8
const hookStepOfModule = 1000
const pairBytes = 8
const setup = encodeText(luaSetup)
const entry = encodeText(luaEntry)
/**
 * `#takeHook` searches for the Lua state below this address. The state is allocated early, so it lies in low memory.
 */
const stateEndMax = 2 * MiB
/**
 * The size of the C stack that replaces the module's own. That one has only 64 KiB and no guard, so deeply nested input
 * would overwrite the module's data.
 */
const stackBytes = 4 * MiB

export class LuaMachine {
  readonly memory: Uint8Array
  readonly #view: DataView
  readonly #exports: Exports
  readonly #host: LuaHost
  /** The address of the (pointer, length) pair that receives a result. */
  readonly #pair: number
  readonly #entry: number

  constructor(module: WasmModule, host: LuaHost) {
    this.#host = host
    const instance = new wasm.Instance(module, this.#imports())
    const exports = instance.exports as unknown as Exports
    this.#exports = exports
    this.memory = new Uint8Array(exports.memory.buffer)
    this.#view = new DataView(exports.memory.buffer)
    const table = exports.__indirect_function_table
    const hook = hookFunction(() => host.tick())
    // The table slot that the instrumented loops call (loop-polling.ts).
    table.set(table.length - 1, hook)
    exports.__wasm_call_ctors()
    // Match Redis 7.0, which has no `print`, `os` or `server` globals.
    exports.set_compat(0)
    assert(exports.init() === 0, 'the Lua VM initializes')
    this.#takeHook(hook)
    exports._emscripten_stack_restore((this.#allocate(stackBytes) + stackBytes) & ~15)
    this.#pair = this.#allocate(pairBytes)
    this.#entry = this.#put(entry)
  }

  /**
   * Runs a script. `list` encodes its keys, its arguments, its digest, and `run` or `compile`. `take` reads the encoded
   * result (see lua-driver.ts).
   */
  run(list: Bytes, keys: number, take: (memory: Uint8Array, start: number, end: number) => void): void {
    const listAt = this.#put(list.bytes, list.length)
    this.#exports.eval_with_args(this.#pair, this.#entry, entry.length, listAt, list.length, keys)
    this.#exports.free_mem(listAt)
    const result = this.#view.getUint32(this.#pair, true)
    const length = this.#view.getUint32(this.#pair + 4, true)
    if (result === 0) throw new LuaMachineFailed('not enough memory for the reply')
    take(this.memory, result, result + length)
    this.#exports.free_mem(result)
  }

  /** Runs the driver. The module calls this after it creates the `redis` table and before it locks the globals. */
  #setUp(): void {
    const exports = this.#exports
    const pair = this.#allocate(pairBytes)
    exports.eval(pair, this.#put(setup), setup.length)
    const result = this.#view.getUint32(pair, true)
    assert(this.memory[result] === valueKinds.integer, 'the Lua driver loads')
  }

  #imports(): WasmImports {
    const refuse = () => {
      throw new LuaMachineFailed('not enough memory')
    }
    const noFiles = () => -1
    const answer = (result: number, encoded: Bytes) => this.#answer(result, encoded.bytes, encoded.length)
    const command = (result: number, start: number, length: number) =>
      answer(result, this.#host.command(this.memory, start, start + length))
    return {
      env: {
        host_redis_call: command,
        host_redis_pcall: command,
        host_redis_log: (level: number, start: number, length: number) =>
          this.#host.log(level, Buffer.from(this.memory.buffer, start, length).toString()),
        host_redis_setresp: (version: number) => this.#host.useProtocol(version === 3 ? 3 : 2),
        host_redis_props: (result: number) => {
          this.#setUp()
          this.#view.setUint32(result, 0, true)
          this.#view.setUint32(result + 4, 0, true)
        },
        host_sha1hex: (result: number, start: number, length: number) => {
          const text = Buffer.from(this.#host.sha1(this.memory.subarray(start, start + length)))
          this.#answer(result, text, text.length)
        },
        invoke_vii: (index: number, a: number, b: number) => this.#invoke(index, a, b),
        _emscripten_throw_longjmp: () => {
          throw longJump
        },
        exit: refuse,
        _abort_js: refuse,
        __assert_fail: refuse,
        emscripten_resize_heap: () => 0,
        __syscall_openat: noFiles,
        __syscall_fcntl64: noFiles,
        __syscall_ioctl: noFiles,
        __syscall_dup3: noFiles,
      },
      wasi_snapshot_preview1: {
        clock_time_get: noFiles,
        fd_write: noFiles,
        fd_read: noFiles,
        fd_close: noFiles,
        fd_seek: noFiles,
      },
    }
  }

  /**
   * Calls a function in the module's table on behalf of Lua's protected calls. It catches Lua errors and rethrows
   * everything else.
   */
  #invoke(index: number, a: number, b: number): void {
    const { __indirect_function_table: table } = this.#exports
    const stack = this.#exports.emscripten_stack_get_current()
    try {
      ;(table.get(index) as (a: number, b: number) => void)(a, b)
    } catch (error) {
      this.#exports._emscripten_stack_restore(stack)
      if (error !== longJump) throw error
      this.#exports.setThrew(1, 0)
    }
  }

  #answer(result: number, bytes: Uint8Array, length: number): void {
    const pointer = this.#put(bytes, length)
    this.#view.setUint32(result, pointer, true)
    this.#view.setUint32(result + 4, length, true)
  }

  #put(bytes: Uint8Array, length = bytes.length): number {
    const pointer = this.#allocate(length)
    this.memory.set(length === bytes.length ? bytes : bytes.subarray(0, length), pointer)
    return pointer
  }

  #allocate(bytes: number): number {
    const pointer = this.#exports.alloc(Math.max(bytes, 1))
    if (pointer === 0) throw new LuaMachineFailed('not enough memory')
    return pointer
  }

  /**
   * Replaces the module's instruction hook, an entry of its function table, with ours. The entry's index is in the Lua
   * state, which holds these fields consecutively: the hook mask, the allow-hook flag, the hook interval, the remaining
   * count and the hook. The state is located by searching memory for the values that the module sets, which must match
   * exactly once.
   */
  #takeHook(hook: unknown): void {
    const view = this.#view
    const indexes: number[] = []
    for (let at = 4; at < stateEndMax; at += 4) {
      if (view.getInt32(at, true) !== hookStepOfModule || this.memory[at - 4] !== hookMaskCount) continue
      if (view.getInt32(at + 4, true) <= hookStepOfModule && this.memory[at - 3] === 1) indexes.push(at)
    }
    assert(indexes.length === 1, 'the Lua state has the layout of the pinned package version')
    const at = indexes[0]
    view.setInt32(at, instructionsPerTick, true)
    view.setInt32(at + 4, instructionsPerTick, true)
    this.#exports.__indirect_function_table.set(view.getInt32(at + 8, true), hook)
  }
}

/**
 * A module that imports a function of two integers and re-exports it, because a table accepts only WebAssembly functions.
 *
 *   magic, version | types: (i32, i32) -> () | import "e" "h" as type 0 | export "h" as function 0
 */
const relay = new Uint8Array([
  ...[0x00, 0x61, 0x73, 0x6d, 0x01, 0x00, 0x00, 0x00],
  ...[0x01, 0x06, 0x01, 0x60, 0x02, 0x7f, 0x7f, 0x00],
  ...[0x02, 0x07, 0x01, 0x01, 0x65, 0x01, 0x68, 0x00, 0x00],
  ...[0x07, 0x05, 0x01, 0x01, 0x68, 0x00, 0x00],
])

function hookFunction(hook: () => void): unknown {
  const { exports } = new wasm.Instance(new wasm.Module(relay), { e: { h: hook } })
  return exports.h
}
