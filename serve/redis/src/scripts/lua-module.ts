/** Loads the Lua VM's WebAssembly module (205 KB) from its package and compiles it once per process. */

import { fileURLToPath } from 'node:url'
import { realDisk } from '@orbitkv/runtime'
import { withLoopPolling } from './loop-polling.ts'
import { type WasmModule, wasm } from './wasm.ts'

let compiled: Promise<WasmModule> | undefined

export function luaModule(): Promise<WasmModule> {
  compiled ??= compile()
  return compiled
}

async function compile(): Promise<WasmModule> {
  const { LuaWasmModule } = await import('lua-redis-wasm')
  // Under Yarn the file may be in an archive, which only node:fs can read.
  const file = realDisk({ native: false }).open(fileURLToPath(LuaWasmModule.defaultWasmPath()), 'read')
  try {
    const bytes = new Uint8Array(file.size())
    file.read(bytes, 0, bytes.length, 0)
    return await wasm.compile(withLoopPolling(bytes))
  } finally {
    file.close()
  }
}
