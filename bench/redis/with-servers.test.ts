/** A bench that is interrupted leaves neither servers nor files behind. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { missingTools } from './with-servers.ts'

const module = new URL('with-servers.ts', import.meta.url).href
const program = `
  const { both, withServers } = await import('${module}')
  await withServers(both, { keys: 1000, valueBytes: 10 }, async (servers) => {
    console.log(servers.map(({ pid }) => pid).join(' '))
    await new Promise((resolve) => setTimeout(resolve, 60_000))
  })`

/** False for a zombie process too. */
function isRunning(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'))
  } catch {
    return false
  }
}

test('an interrupted bench stops its servers and removes their files', { skip: missingTools() ?? false }, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-interrupted-'))
  try {
    const bench = spawn(process.execPath, [...sourceFlags, '--input-type=module', '--eval', program], {
      cwd: fileURLToPath(new URL('.', import.meta.url)),
      env: { ...process.env, TMPDIR: folder },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const exited = once(bench, 'exit')
    const [output] = await Promise.race([once(bench.stdout, 'data'), exited.then(() => ['it ended by itself'])])
    const pids = String(output).trim().split(' ').map(Number)
    assert.deepEqual(pids.map(isRunning), [true, true], String(output))
    bench.kill('SIGTERM')
    assert.deepEqual(await exited, [143, null])
    assert.deepEqual(readdirSync(folder), [])
    // The servers have been signalled, but may take a moment to exit.
    for (let tries = 0; tries < 3000 && pids.some(isRunning); tries++) await setTimeout(20)
    assert.deepEqual(pids.map(isRunning), [false, false])
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})
