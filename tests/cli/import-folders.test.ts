/**
 * LevelDB imports in real processes: killed and interrupted ones resume after their last key, also through a server, and a
 * missing package is reported. The tests in apps/node/src/transfer cover the rest.
 */

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { schemas } from '@orbitkv/node'
import { ClassicLevel } from 'classic-level'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitJson, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { signalImport } from './signals.ts'

preferThisProcess()

interface Summary {
  readonly resumed_at: number
  readonly stored: number
}

const seed = Number(process.env.ORBIT_SEED ?? 1)
const recordsTotal = 40_000
const keyOf = (record: number) => `key ${String(record).padStart(6, '0')}`
const valueOf = (record: number) => `value ${record}`.repeat(10)
const records = Array.from({ length: recordsTotal }, (_, record) => record)

async function fillLevel(path: string): Promise<void> {
  const level = new ClassicLevel(path)
  await level.open()
  await level.batch(records.map((record) => ({ type: 'put', key: keyOf(record), value: valueOf(record) })))
  await level.close()
}

async function assertImported(path: string): Promise<void> {
  const store = await open(path, { createIfMissing: false })
  let next = 0
  for (const { key, value } of store.range()) {
    assert.equal(Buffer.from(key).toString(), keyOf(next))
    assert.equal(Buffer.from(value).toString(), valueOf(next))
    next++
  }
  await store.close()
  assert.equal(next, recordsTotal)
}

/** Interrupts an import into `store` once it has stored something. */
async function interrupt(source: string, folder: string): Promise<void> {
  // The directory changes a few times before the first record is stored.
  for (let changes = 4; changes < 24; changes += 4) {
    const stop = { folder, log: join(folder, 'store', 'log-00'), changes, signal: 'SIGINT' } as const
    const { code, stderr } = await signalImport([source, '--data', 'store'], stop)
    assert.equal(code, 130, stderr)
    const printed = new RegExp(`([\\d,]+) records of ${source} imported; run the same command to continue`).exec(stderr)
    if (printed?.[1] !== '0') return
  }
  assert.fail('it never had stored anything')
}

// LMDB resumes in the same way; apps/node/src/transfer tests that without processes.
test(`a killed import resumes after its last key, seed ${seed}`, async (context) => {
  const folder = temporaryFolder(context).path
  await fillLevel(join(folder, 'level'))
  await (await open(join(folder, 'store'))).close()
  const [log, changes] = [join(folder, 'store', 'log-00'), new Random(seed).between(3, 12)]
  await signalImport(['level', '--data', 'store'], { folder, log, changes, signal: 'SIGKILL' })
  await interrupt('level', folder)
  const summary = await orbitJson<Summary>(['import', 'level', '--data', 'store'], schemas.import.fields, { folder })
  assert.ok(summary.resumed_at > 0, 'it restarted at the first record')
  assert.equal(summary.stored, recordsTotal)
  await assertImported(join(folder, 'store'))
})

test('LevelDB is imported into a running server', async (context) => {
  const folder = temporaryFolder(context).path
  await fillLevel(join(folder, 'level'))
  const server = await startServer(['--data', 'served'], { folder })
  context.after(() => server.run.child.kill('SIGKILL'))
  await orbitOk(['import', 'level', '--url', server.url], { folder })
  assert.equal((await server.stop()).code, 0)
  await assertImported(join(folder, 'served'))
})

test('a missing package is reported with its install command', async (context) => {
  const folder = temporaryFolder(context).path
  const hooks = join(folder, 'without.mjs')
  writeFileSync(
    hooks,
    `import { registerHooks } from 'node:module'
registerHooks({
  resolve(name, context, next) {
    if (!['lmdb', 'classic-level', 'hyparquet-writer'].includes(name)) return next(name, context)
    throw Object.assign(new Error(\`Cannot find package '\${name}'\`), { code: 'ERR_MODULE_NOT_FOUND' })
  },
})
`,
  )
  mkdirSync(join(folder, 'level'))
  writeFileSync(join(folder, 'level', 'CURRENT'), '')
  // Only data format 2, with its magic number at byte 24, needs the lmdb package.
  writeFileSync(join(folder, 'level', 'data.mdb'), Buffer.from(`${'00'.repeat(24)}dec0efbe`, 'hex'))
  const nodeFlags = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning', '--import', hooks]
  for (const [args, message] of [
    [
      ['import', 'level'],
      /importing from LevelDB needs the package classic-level; install it: npm install classic-level/,
    ],
    [
      ['import', 'level', '--format', 'lmdb'],
      /importing from LMDB needs the package lmdb; install it: npm install lmdb/,
    ],
  ] as const) {
    const { code, stderr } = await orbit([...args, '--data', 'store'], { folder, nodeFlags })
    assert.equal(code, 2, stderr)
    assert.match(stderr, message)
  }
})
