/**
 * Virtual actors: HTTP and client calls against workerd and RivetKit, embedded calls against plain puts, and the cost of many
 * actors and reminders.
 */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { actorsOf, connect } from 'orbitkv/client'
import { type Bench, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { embedded, lease, type Part, reminders, scale } from './embedded.ts'
import { fanout } from './fanout.ts'
import { callsPerSecond, clientCallsPerSecond } from './load.ts'
import { type Cleanups, installPeers, servers } from './servers.ts'

const peerNames = ['workerd', 'rivetkit']
const actorCount = 32

const http: Part = async ({ quick, note, peers = peerNames, rounds = quick ? 1 : 5 }, folder) => {
  const cleanups: Cleanups = []
  const samples = new Samples()
  installPeers(note)
  try {
    const durationMs = quick ? 300 : 1000
    const sides = new Map<string, () => Promise<number>>()
    for (const name of ['orbitkv', ...peers]) {
      mkdirSync(join(folder, name))
      const urls = await servers[name](join(folder, name), actorCount, cleanups)
      sides.set(name, () => callsPerSecond(urls, durationMs))
      if (name !== 'orbitkv') continue
      const client = await connect(new URL(urls[0]).origin)
      cleanups.push(() => client.close())
      sides.set('client', () => clientCallsPerSecond(actorsOf(client), actorCount, durationMs))
    }
    // The JIT compiler needs about three seconds to optimize the client's path.
    for (let round = quick ? -1 : -3; round <= rounds; round++) {
      for (const [name, measure] of sides) {
        const rate = await measure()
        if (round > 0) samples.add(name, rate)
      }
    }
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup()
  }
  const plan = { part: 'http', unit: 'ops/s', lessIsBetter: false }
  const callers = [
    { ours: 'orbitkv', name: `durable counter, ${actorCount} actors`, target: 5 },
    { ours: 'client', name: `durable counter through the client, ${actorCount} actors`, target: 10 },
  ]
  return {
    comparisons: callers.flatMap((caller) =>
      peers.map((other) => samples.compare({ ...plan, ...caller, other, theirs: other })),
    ),
  }
}

const parts: Readonly<Record<string, Part>> = { http, embedded, lease, scale, reminders, fanout }

export const actors: Bench = {
  name: 'actors',
  question: 'How fast are actors, and what do inactive ones cost?',
  parts: Object.keys(parts),
  keysMin: 1000,
  peers: peerNames,
  async run(options) {
    const found: Partial<Findings>[] = []
    for (const [name, part] of Object.entries(parts).filter(([one]) => isSelected(options, one))) {
      const folder = temporaryFolder('orbit-actors-')
      options.note(name)
      found.push(await part(options, folder.path).finally(folder.remove))
    }
    return joinFindings(found)
  },
}
