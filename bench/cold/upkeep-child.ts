/**
 * One step of a store's life, in a process of its own: `upkeep-child.ts STEP PLAN`, where PLAN is a `Plan` in JSON. It
 * prints a `Cost` in JSON. upkeep.ts runs it under a memory limit.
 */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync, statSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '@orbitkv/base'
import { onOpening, threadDiskReads } from '@orbitkv/runtime'
import { convert, type OpenOptions, open, restore, type Store, verifyStore } from 'orbitkv'
import { inKeyOrder, keyOf as servedKeyOf } from '../steady/load.ts'

export interface Plan {
  readonly path: string
  readonly keys: number
  readonly valueBytes: number
  /** Whether the keys are those of the steady load, which have 50 bytes. */
  readonly hasServedKeys?: boolean
  readonly batchKeys?: number
  /** How many random keys are overwritten, and among how many of the oldest they are chosen. */
  readonly overwrites: number
  readonly overwrittenKeys: number
  readonly options: OpenOptions
}

export interface Cost {
  /** Read calls and page faults that waited for the disk. Calls that the page cache answered are included. */
  readonly reads: number
  /** The page faults among them, which blocked the thread. */
  readonly faults: number
  readonly readBytes: number
  readonly writtenBytes: number
  readonly cpuSeconds: number
  readonly seconds: number
  /** The size of the store's files afterwards. */
  readonly diskBytes: number
  /** The log that opening replayed, if the backend reports it. */
  readonly replayedBytes: number
  /** The CPU time before that replay, most of which loads the checkpoint. */
  readonly cpuSecondsBeforeReplay: number
  /** For `idle` and `background`: what an idle store read, and the share of reads of a working set that missed beside each task. */
  readonly idleBytes?: number
  readonly missShares?: Readonly<Record<string, number>>
  /** For overwrites: the bytes written so far, and the size of the files, at equal intervals. */
  readonly samples: readonly { readonly writtenBytes: number; readonly diskBytes: number }[]
}

export type Step = keyof typeof steps

const readsInFlight = 64
const sampleCount = 200
/** The served keys load several times as fast in this many sorted runs as in random order. */
const sortedRuns = 25
/** A compaction is killed once it has written this much, or a tenth of the store. */
const killedAtBytesMax = 400e6

/** The working set is among the newest keys, which compaction leaves in place. Its pages take an eighth of the memory. */
const workingShare = 1 / 200
const idleMs = 5000

const plan = JSON.parse(process.argv[3]) as Plan
const { batchKeys = 256 } = plan
const keyOf = plan.hasServedKeys === true ? servedKeyOf : shortKeyOf
const samples: Cost['samples'][number][] = []
let replayedBytes = 0
let cpuSecondsBeforeReplay = 0
const pool = new Random(2).bytes(2 ** 20 + plan.valueBytes)

/** Keys are 21 bytes long, and their order is unrelated to their numbers. */
function shortKeyOf(number: number): string {
  const hex = (factor: number): string => (Math.imul(number + 1, factor) >>> 0).toString(16).padStart(8, '0')
  return `user:${hex(0x9e3779b1)}${hex(0x85ebca6b)}`
}

function valueOf(write: number): Uint8Array {
  const start = (write * 4099) % 2 ** 20
  return pool.subarray(start, start + plan.valueBytes)
}

async function write(store: Store, count: number, numberOf: (write: number) => number): Promise<void> {
  for (let from = 0; from < count; from += batchKeys) {
    const batch = store.batch()
    for (let i = from; i < Math.min(count, from + batchKeys); i++) batch.put(keyOf(numberOf(i)), valueOf(i))
    await batch.commit()
    if (from >= (samples.length * count) / sampleCount)
      samples.push({ writtenBytes: counters().writtenBytes - start.writtenBytes, diskBytes: diskBytes() })
  }
}

async function writeSortedRuns(store: Store): Promise<void> {
  const runKeys = Math.ceil(plan.keys / sortedRuns)
  for (let first = 0; first < plan.keys; first += runKeys) {
    const numbers = inKeyOrder(first, Math.min(runKeys, plan.keys - first))
    await write(store, numbers.length, (index) => numbers[index])
  }
}

function overwrite(store: Store): Promise<void> {
  const random = new Random(1)
  return write(store, plan.overwrites, () => random.below(plan.overwrittenKeys))
}

/** Checks the number of keys, and the values of 500 of them. */
function assertWhole(store: Store): void {
  assert.equal(store.owner.count(0), plan.keys)
  const stride = Math.ceil(plan.keys / 500)
  const lastWrites = Array.from({ length: Math.ceil(plan.keys / stride) }, (_, i) => i * stride)
  const random = new Random(1)
  for (let write = 0; write < plan.overwrites; write++) {
    const number = random.below(plan.overwrittenKeys)
    if (number % stride === 0) lastWrites[number / stride] = write
  }
  for (const [i, write] of lastWrites.entries()) {
    assert.equal(
      Buffer.compare(store.get(keyOf(i * stride)) ?? new Uint8Array(0), valueOf(write)),
      0,
      `key ${i * stride}`,
    )
  }
}

/** Reads the working set while `task` runs, and once more afterwards. Returns the share of reads that waited for the disk. */
async function readBeside(store: Store, task: Promise<unknown>): Promise<number> {
  const keys = Math.ceil(plan.keys * workingShare)
  let [reads, faults, endsAt] = [0, 0, Number.POSITIVE_INFINITY]
  const ended = task.finally(() => {
    endsAt = reads + keys
  })
  for (; reads < endsAt; await sleep(20)) {
    faults -= threadDiskReads().faults
    for (const end = reads + 50; reads < end; reads++) store.get(keyOf(plan.keys - 1 - (reads % keys) * 100))
    faults += threadDiskReads().faults
  }
  await ended
  return faults / reads
}

async function compacted(store: Store): Promise<void> {
  while (Number(store.stats().details['reclaimableBytes']) > store.stats().logBytes / 19) await sleep(200)
}

async function withStore(run: (store: Store) => unknown): Promise<void> {
  const store = await open(plan.path, plan.options)
  await run(store)
  await store.close()
}

/** Reports the cost of `run` alone, without opening and closing the store. */
function withOpenStore(run: (store: Store) => Promise<unknown>): Promise<void> {
  return withStore(async (store) => {
    start = counters()
    await run(store)
    report()
  })
}

async function readAtRandom(store: Store): Promise<void> {
  const random = new Random(3)
  let left = plan.overwrites
  const read = async (): Promise<void> => {
    while (left-- > 0) assert.equal((await store.getAsync(keyOf(random.below(plan.keys))))?.length, plan.valueBytes)
  }
  await Promise.all(Array.from({ length: readsInFlight }, read))
}

const steps = {
  async loadAndKill(): Promise<void> {
    await write(await open(plan.path, plan.options), plan.keys, (number) => number)
    reportAndDie()
  },
  read: () => withOpenStore(readAtRandom),
  update: () => withOpenStore(overwrite),
  async restore(): Promise<void> {
    await restore(`${plan.path}-backup`, plan.path)
    report()
  },
  load: () => withStore((store) => write(store, plan.keys, (number) => number)).then(() => report()),
  loadInSortedRuns: () => withStore(writeSortedRuns).then(() => report()),
  async overwrite(): Promise<void> {
    await overwrite(await open(plan.path, plan.options))
    reportAndDie()
  },
  async overwriteAndKill(): Promise<void> {
    const store = await open(plan.path, plan.options)
    await overwrite(store)
    const killedAtBytes = counters().writtenBytes + Math.min(killedAtBytesMax, diskBytes() / 10)
    let isCompacting = true
    void store.compact().then(() => {
      isCompacting = false
    })
    while (isCompacting && counters().writtenBytes < killedAtBytes) await sleep(1)
    reportAndDie()
  },
  open: () =>
    withStore((store) => {
      replayedBytes = Number(store.stats().details['openingReplayedBytes'] ?? 0)
      report()
      assertWhole(store)
    }),
  async verify(): Promise<void> {
    assert.deepEqual((await verifyStore(plan.path)).faults, [])
    report()
  },
  backUp: () => withStore((store) => store.backup(`${plan.path}-backup`)).then(() => report()),
  idle: () =>
    withStore(async () => {
      await sleep(1000)
      const { readBytes } = counters()
      await sleep(idleMs)
      report({ idleBytes: counters().readBytes - readBytes })
    }),
  background: () =>
    withStore(async (store) => {
      await readBeside(store, Promise.resolve())
      const missShares = {
        compaction: await readBeside(store, compacted(store)),
        verify: await readBeside(store, store.verify()),
        backup: await readBeside(store, store.backup(`${plan.path}-backup`)),
      }
      report({ missShares })
    }),
  convert: () => convert(plan.path, { backend: 'lsm_tree' }).then(() => report()),
  compact: () =>
    withStore(async (store) => {
      await store.compact()
      report()
      assertWhole(store)
    }),
}

function counters(): Pick<Cost, 'reads' | 'faults' | 'readBytes' | 'writtenBytes' | 'cpuSeconds' | 'seconds'> {
  const io = readFileSync('/proc/self/io', 'latin1')
  const field = (name: string): number => Number(new RegExp(`^${name}: (\\d+)`, 'm').exec(io)?.[1])
  const { majorPageFault, userCPUTime, systemCPUTime } = process.resourceUsage()
  return {
    reads: field('syscr') + majorPageFault,
    faults: majorPageFault,
    readBytes: field('read_bytes'),
    writtenBytes: field('write_bytes'),
    cpuSeconds: (userCPUTime + systemCPUTime) / 1e6,
    seconds: performance.now() / 1000,
  }
}

function diskBytes(): number {
  const names = readdirSync(plan.path, { recursive: true, encoding: 'utf8' })
  return names.reduce((sum, name) => sum + (statSync(`${plan.path}/${name}`, { throwIfNoEntry: false })?.size ?? 0), 0)
}

function report(more: Partial<Cost> = {}): void {
  const spent = Object.entries(counters()).map(([name, value]) => [name, value - start[name as keyof typeof start]])
  writeSync(
    1,
    JSON.stringify({
      ...Object.fromEntries(spent),
      diskBytes: diskBytes(),
      replayedBytes,
      cpuSecondsBeforeReplay,
      samples,
      ...more,
    }),
  )
}

function reportAndDie(): void {
  report()
  process.kill(process.pid, 'SIGKILL')
}

let start = counters()
onOpening(({ bytesDone }) => {
  if (bytesDone === 0) cpuSecondsBeforeReplay = counters().cpuSeconds - start.cpuSeconds
})
await steps[process.argv[2] as Step]()
