/** Virtual actors: over HTTP beside workerd and RivetKit, embedded beside plain puts, and with many actors and reminders. */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { type Bench, isAsked } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { embedded, lease, type Part, reminders, scale } from './embedded.ts'
import { callsPerSecond } from './load.ts'
import { type Cleanups, installPeers, servers } from './servers.ts'

const peerNames = ['workerd', 'rivetkit']
const actorCount = 32

const http: Part = async ({ quick, note, peers = peerNames, rounds = quick ? 1 : 5 }, folder) => {
  const cleanups: Cleanups = []
  const samples = new Samples()
  installPeers(note)
  try {
    const urls = new Map<string, string[]>()
    for (const name of ['orbitkv', ...peers]) {
      mkdirSync(join(folder, name))
      urls.set(name, await servers[name](join(folder, name), actorCount, cleanups))
    }
    // The first two rounds warm all of them up.
    for (let round = -1; round <= rounds; round++) {
      for (const [name, own] of urls) {
        const rate = await callsPerSecond(own, quick ? 300 : 1000)
        if (round > 0) samples.add(name, rate)
      }
    }
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup()
  }
  const plan = {
    part: 'http',
    name: `durable counter, ${actorCount} actors`,
    unit: 'ops/s',
    lessIsBetter: false,
    bar: 5,
  }
  return { comparisons: peers.map((other) => samples.compare({ ...plan, other, ours: 'orbitkv', theirs: other })) }
}

const parts: Readonly<Record<string, Part>> = { http, embedded, lease, scale, reminders }

export const actors: Bench = {
  name: 'actors',
  question: 'How fast are actors, and what do inactive ones cost?',
  parts: Object.keys(parts),
  keysMin: 1000,
  peers: peerNames,
  async run(options) {
    const found: Partial<Findings>[] = []
    for (const [name, part] of Object.entries(parts).filter(([one]) => isAsked(options, one))) {
      const folder = temporaryFolder('orbit-actors-')
      options.note(name)
      found.push(await part(options, folder.path).finally(folder.remove))
    }
    return joinFindings(found)
  },
}
