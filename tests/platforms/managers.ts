/** Installs the package with pnpm and Bun, and loads every part that needs a third-party dependency. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { output } from '../packages/npm.ts'
import { foreignPackage } from './platforms.ts'

const program = `
  for (const name of ['actors', 'client', 'level']) await import('orbitkv/' + name)
  const store = await (await import('orbitkv')).open('data', { backend: 'lsm_tree' })
  await store.put('greeting', 'hello')
  await store.compact()
  await store.close()`

/** `specifier` is the path of a tarball, or a git URL. */
export async function installWithOtherManagers(specifier: string): Promise<void> {
  const managers = {
    pnpm: [process.execPath, join(await foreignPackage('pnpm', '10.20.0'), 'bin', 'pnpm.cjs')],
    bun: [join(await foreignPackage('@oven/bun-linux-x64', '1.5.0'), 'bin', 'bun')],
  }
  for (const [name, [command, ...args]] of Object.entries(managers)) {
    const folder = mkdtempSync(join(tmpdir(), `orbit-${name}-`))
    // Both run the `prepare` script of a git dependency only if the project trusts it.
    const trust = { trustedDependencies: ['orbitkv'], pnpm: { onlyBuiltDependencies: ['orbitkv'] } }
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, ...trust }))
    await output(command, [...args, 'add', specifier], folder, process.env)
    const node = (...more: string[]): Promise<string> => output(process.execPath, more, folder, {})
    await node('--input-type=module', '-e', program)
    assert.equal((await node('node_modules/orbitkv/tools/package/orbit.mjs', 'get', 'greeting')).trim(), 'hello')
    rmSync(folder, { recursive: true })
    console.log(`installed with ${name}`)
  }
}
