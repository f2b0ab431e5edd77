/** Counts what a simulated deployment keeps and what it does while idle, and compares two such counts. */

import { KiB, minute } from '@orbitkv/base'
import { fixedKeyspaces, namedKeyspaceMin } from '@orbitkv/engine'
import { fileKindOf } from '@orbitkv/log/layout'
import type { Clock, Mapping } from '@orbitkv/runtime'
import type { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { lastingInstrument } from './churn.ts'
import type { Deployment } from './deployments.ts'
import { type Products, segmentBytes } from './products.ts'

/**
 * How much each measure may rise, given its earlier value. The margins cover the phase of compaction and the fixed
 * records of a new shard. They are far below the number of rounds, so a leak of one item in each round exceeds them.
 */
const margins = {
  keys: () => 6,
  keyBytes: () => 1 * KiB,
  versions: () => 6,
  // Compaction merges small files once there are eight.
  files: () => 8,
  fileBytes: () => 5 * segmentBytes,
  descriptors: () => 8,
  mappings: () => 4,
  objects: () => 3,
  coordinatorRecords: () => 0,
  idle: (before: number) => 20 + before / 4,
}

/** These take the place of the margins above for one owner. */
const ownMargins: Readonly<Record<string, number>> = {
  // Each election adds an epoch for good, and the operator's steps take about 40 elections.
  'keys: store.epochs': 60,
  // The order store trims 400 events at a time after a checkpoint, and merges four runs of its index at a time.
  'keys: orders.events': 32,
  'keyBytes: orders.events': 80 * KiB,
  'keys: orders.index': 12,
  'keyBytes: orders.index': 160 * KiB,
  // The retention period can hold a further full backup with its log archives.
  'objects: backups': 24,
}

type Measure = keyof typeof margins

/** Keys are counted over all shards. What each replica needs for itself is a mean, since a split adds replicas. */
export type Census = Map<Measure | `${Measure}: ${string}`, number>

const descriptorsMax = 100_000
const mappingsOf = new WeakMap<SimulatedDisk, Mapping[]>()

/** Call it before the disk is used. */
export function watchDisk(disk: SimulatedDisk): SimulatedDisk {
  const open = disk.open.bind(disk)
  const mappings: Mapping[] = []
  mappingsOf.set(disk, mappings)
  disk.openFilesMax = descriptorsMax
  disk.open = (path, mode) => {
    const file = open(path, mode)
    const map = file.map.bind(file)
    file.map = (...range) => mappings[mappings.push(map(...range)) - 1]
    return file
  }
  return disk
}

/** It takes a simulated minute. */
export async function takeCensus(deployment: Deployment, products: Products, clock: Clock): Promise<Census> {
  const census: Census = new Map()
  const add: Census['set'] = (name, amount) => census.set(name, (census.get(name) ?? 0) + amount)
  const servers = deployment.servers()
  const replicas = servers.flatMap(({ host }) => host.shards)
  const leaders = replicas.filter(({ role }) => role === 'leader')
  const share = 1 / replicas.length
  for (const [name, amount] of await idleWork(deployment, products, clock)) add(`idle: ${name}`, share * amount)
  for (const { store } of leaders) {
    add('versions', store.stats().versionsRetained)
    for (let keyspace = 0; keyspace < namedKeyspaceMin; keyspace++) {
      for (const { keyBytes, valueBytes } of store.owner.range(keyspace, {})) {
        const claim = fixedKeyspaces.get(keyspace)
        if (claim === undefined) throw new Error(`keyspace ${keyspace} has no owner`)
        // The name of a retired instrument stays for good, with an empty value, so that the instrument never trades again.
        if (claim.owner === 'orders' && claim.name === 'retired' && valueBytes === 0) continue
        add(`keys: ${claim.owner}.${claim.name}`, 1)
        add(`keyBytes: ${claim.owner}.${claim.name}`, keyBytes + valueBytes)
      }
    }
  }
  for (const { disk } of servers) {
    add('descriptors', share * (descriptorsMax - disk.openFilesLeft()))
    // Releasing a mapping empties its bytes.
    add('mappings', share * mappingsOf.get(disk)!.filter(({ bytes }) => bytes.length > 0).length)
    for (const { kind, bytes } of filesUnder(disk, '/data')) {
      add(`files: ${kind}`, share)
      add(`fileBytes: ${kind}`, share * bytes)
    }
  }
  for await (const _ of products.backups.connect(clock).list('')) add('objects: backups', 1 / leaders.length)
  // The files of a retired instrument are its history, and stay.
  for await (const _ of products.archive.connect(clock).list(`${lastingInstrument}/`)) add('objects: archive', 1)
  return add('coordinatorRecords', await deployment.coordinatorRecords())
}

/** Describes each measure that has risen by more than its margin. */
export function growthOf(young: Census, old: Census): string[] {
  return [...old].flatMap(([name, after]) => {
    const before = young.get(name) ?? 0
    const margin = ownMargins[name] ?? margins[name.split(':')[0] as Measure](before)
    return after > before + margin ? `${name} from ${Math.round(before)} to ${Math.round(after)}` : []
  })
}

/** Every simulated message and disk operation takes a timer, so the timers count those too. */
async function idleWork(deployment: Deployment, products: Products, clock: Clock): Promise<[string, number][]> {
  const { after } = clock
  let timers = 0
  const totals = (): Record<string, number> => ({
    timers,
    reads: products.reads,
    diskWrites: deployment.servers().reduce((sum, { disk }) => sum + disk.counts.writes, 0),
  })
  const before = totals()
  clock.after = (...parameters) => {
    timers++
    return after.apply(clock, parameters)
  }
  await clock.sleep(1 * minute)
  clock.after = after
  return Object.entries(totals()).map(([name, total]) => [name, total - before[name]])
}

function* filesUnder(disk: SimulatedDisk, directory: string): Generator<{ kind: string; bytes: number }> {
  // The simulation renames the directories that it removes.
  for (const name of disk.list(directory).filter((name) => !name.startsWith('removed-'))) {
    const path = `${directory}/${name}`
    const bytes = sizeOfFile(disk, path)
    if (bytes === undefined) yield* filesUnder(disk, path)
    else yield { kind: fileKindOf(directory.split('/').at(-1)!, name), bytes }
  }
}

/** Returns undefined for a directory. */
function sizeOfFile(disk: SimulatedDisk, path: string): number | undefined {
  try {
    const file = disk.open(path, 'read')
    const bytes = file.size()
    file.close()
    return bytes
  } catch {
    return undefined
  }
}
