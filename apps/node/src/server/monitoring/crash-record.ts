/**
 * The file `running`, by which a single server finds that it keeps crashing. A clean stop removes it, so a start that finds
 * it follows a crash. The caller holds the lock of the data directory. Spec: docs/formats/running-v1.md
 */

import { minute, OrbitError } from '@orbitkv/base'
import { readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import type { Clock, Disk } from '@orbitkv/runtime'

const formatVersion = 1
const loopCrashes = 3
const loopMs = 10 * minute

export const crashLoopText = `it was restarted after a crash ${loopCrashes} times within ${loopMs / minute} minutes`

export class CrashRecord {
  readonly #disk: Disk
  readonly #path: string
  readonly #clock: Clock
  /** The times of the last starts that followed a crash. */
  #restarts: number[] = []

  private constructor(disk: Disk, path: string, clock: Clock) {
    this.#disk = disk
    this.#path = path
    this.#clock = clock
  }

  /** Records a start. The record is only advice, so a full or failing disk does not keep the server from starting. */
  static async open(disk: Disk, directory: string, clock: Clock): Promise<CrashRecord> {
    const path = `${directory}/running`
    const record = new CrashRecord(disk, path, clock)
    await ignoreDiskErrors(async () => {
      if (disk.exists(path)) {
        const last = readCheckedJson(disk, path) as { format: number; restarts: number[] } | undefined
        record.#restarts = [...(last?.format === formatVersion ? last.restarts : []), clock.now()].slice(-loopCrashes)
      }
      await writeCheckedJson(disk, path, { format: formatVersion, restarts: record.#restarts })
    })
    return record
  }

  get isLooping(): boolean {
    const nowMs = this.#clock.now()
    return this.#restarts.filter((atMs) => Math.abs(nowMs - atMs) < loopMs).length >= loopCrashes
  }

  /** Records that the server was asked to stop. */
  remove(): Promise<void> {
    return ignoreDiskErrors(() => this.#disk.discard(this.#path))
  }
}

async function ignoreDiskErrors(run: () => Promise<void>): Promise<void> {
  try {
    await run()
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
  }
}
