/**
 * Runs the shared engine contract tests on the log engine, with small segments, on a simulated disk and the real one.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { after } from 'node:test'
import { KiB, MiB, seedsFor } from '@orbitkv/base'
import { type EngineHarness, engineSuite } from '@orbitkv/engine/suite'
import { type Disk, realDisk } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from './open.ts'

type LogEngine = Awaited<ReturnType<typeof openLogEngine>>

/** Segments hold only a few batches, so that every test crosses a segment boundary. */
const smallSegments = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

async function harness(disk: Disk, path: string, config = {}): Promise<EngineHarness> {
  const open = (): Promise<LogEngine> => openLogEngine(path, { disk, config: { ...smallSegments, ...config } })
  return {
    engine: await open(),
    reopen: async (engine) => {
      await engine.close()
      return open()
    },
    check: (engine) => (engine as LogEngine).validate(),
  }
}

const seeds = seedsFor('engine-log', { kept: [1, 2, 3], fresh: 3 })

engineSuite('log engine on a simulated disk', () => harness(new SimulatedDisk(), '/store'), seeds)

engineSuite(
  'log engine that checks every read, with segments of an odd size',
  () => harness(new SimulatedDisk(), '/store', { checksums: 'always', segmentBytes: 16 * KiB + 1 }),
  seeds.slice(0, 2),
)

engineSuite(
  'log engine with a sparse point index',
  () => harness(new SimulatedDisk(), '/store', { pointIndex: false }),
  seeds,
)

engineSuite(
  'log engine with compression and a small block cache',
  () => harness(new SimulatedDisk(), '/store', { compression: 'zstd', unpackedBytesMax: 1 * MiB }),
  seeds,
)

const folders: string[] = []
after(() => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true })
})

engineSuite(
  'log engine on the real disk',
  () => {
    const folder = mkdtempSync(`${tmpdir()}/orbit-engine-`)
    folders.push(folder)
    return harness(realDisk(), `${folder}/store`)
  },
  seeds.slice(0, 2),
)
