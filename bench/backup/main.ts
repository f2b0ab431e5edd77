/** Times an encrypted full backup to a folder on the same disk, and its restore, with and without a cold tier. */

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { open, restore, type Store, tiersOf } from 'orbitkv'
import { type Bench, isSelected } from '../harness/bench.ts'
import { joinFindings } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'

const valueBytes = 10_000
const batchKeys = 100
const titles = { local: 'without a cold tier', cold: 'with every value in a cold tier' }

interface Row {
  readonly name: string
  readonly values: number[]
}

export const backup: Bench = {
  name: 'backup',
  question: 'How long do a full backup and a restore take? 100,000 keys are 1 GB.',
  parts: Object.keys(titles),
  keysMin: batchKeys,
  async run(options) {
    const { quick, keys = quick ? 10_000 : 100_000 } = options
    const grids = []
    for (const [part, title] of Object.entries(titles)) {
      if (!isSelected(options, part)) continue
      options.note(`${keys} keys ${title}`)
      grids.push({ part, title, columns: ['MB', 's', 'CPU s', 'MB/s'], rows: await measure(keys, part === 'cold') })
    }
    return joinFindings([{ grids }])
  },
}

async function measure(keys: number, isCold: boolean): Promise<Row[]> {
  const folder = temporaryFolder('orbit-backup-')
  const [data, coldTarget, target] = ['data', 'cold', 'backups'].map((name) => `${folder.path}/${name}`)
  const key = randomBytes(32)
  const store = await open(data, isCold ? { tiering: { coldTarget } } : {})
  const last = await fill(store, keys)
  if (isCold) {
    await store.compact({ keepHistory: false })
    await tiersOf(store).move('cold')
  }
  const backedUp = await time('full backup', keys, () => store.backup(target, { key }))
  await store.close()
  for (const path of [data, coldTarget]) rmSync(path, { recursive: true, force: true })
  const restored = await time('restore', keys, () => restore(target, data, { key }))
  const copy = await open(data)
  assert.deepEqual(Buffer.from((await copy.getAsync(`k:${keys - 1}`))!), last)
  await copy.close()
  folder.remove()
  return [backedUp, restored]
}

/** Resolves to the last value. */
async function fill(store: Store, keys: number): Promise<Buffer> {
  let value = Buffer.alloc(0)
  for (let at = 0; at < keys; at += batchKeys) {
    const batch = store.batch()
    for (let index = at; index < Math.min(keys, at + batchKeys); index++) {
      value = randomBytes(valueBytes)
      batch.put(`k:${index}`, value)
    }
    await batch.commit()
  }
  return value
}

async function time(name: string, keys: number, work: () => Promise<unknown>): Promise<Row> {
  const [startedMs, cpuBefore] = [performance.now(), process.cpuUsage()]
  await work()
  const seconds = (performance.now() - startedMs) / 1000
  const { user, system } = process.cpuUsage(cpuBefore)
  const megabytes = (keys * valueBytes) / 1e6
  return { name, values: [megabytes, seconds, (user + system) / 1e6, megabytes / seconds] }
}
