/** Opens a store read-only. Takes no writer lock and writes only the reader's registration file. */

import { engineErrors } from '@orbitkv/engine'
import {
  manifestPath,
  prepareFolder,
  readerPollMs,
  readManifest,
  registerReader,
  updateMode,
  WatermarkReader,
} from '@orbitkv/log'
import type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import { ReadOnlyEngine } from './read-only-engine.ts'
import { isWriterAlive, loadState, type ReaderState } from './reader-state.ts'

export interface OpenReaderOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly config: LogConfig
  readonly randomUint32: RandomUint32
  readonly inspect?: boolean
  readonly progress?: ((bytesDone: number, bytesTotal: number) => void) | undefined
}

/** How long to wait for a writer that is still opening the store, which may involve a long recovery. */
const openingMsMax = 30_000
/** How long to wait for the writer to notice this reader. Until then, a busy writer's writes reach the reader late. */
const detectionMsMax = 10 * readerPollMs
const stepMs = 5

export async function openReader(path: string, options: OpenReaderOptions): Promise<ReadOnlyEngine> {
  const { disk, clock, randomUint32 } = options
  await prepareFolder(disk, path, false)
  const { storeId, rewriteId } = readManifest(disk, manifestPath(path))
  const registration = options.inspect ? undefined : registerReader({ disk, path, randomUint32 })
  const watermark = new WatermarkReader(disk, path)
  // Scrubbing is the writer's job.
  const config = { ...options.config, scrubBytesPerSecond: 0 }
  const reader = { ...options, path, config, storeId, rewriteId, watermark, registration }
  let state: ReaderState | undefined
  try {
    let startedMs = clock.monotonic()
    const deadlineMs = startedMs + openingMsMax
    for (state = loadState(reader); state === undefined; state = loadState(reader)) {
      if (clock.monotonic() > deadlineMs) throw engineErrors.opening({ path, seconds: openingMsMax / 1000 })
      await clock.sleep(stepMs)
      startedMs = clock.monotonic()
    }
    const loadMs = clock.monotonic() - startedMs
    const detectionDeadlineMs = clock.monotonic() + detectionMsMax
    while (
      registration !== undefined &&
      watermark.read()?.updateMode !== updateMode.immediate &&
      isWriterAlive(reader)
    ) {
      if (clock.monotonic() > detectionDeadlineMs) break
      await clock.sleep(stepMs)
    }
    return new ReadOnlyEngine(reader, state, loadMs)
  } catch (error) {
    await state?.close()
    watermark.close()
    registration?.unregister()
    throw error
  }
}
