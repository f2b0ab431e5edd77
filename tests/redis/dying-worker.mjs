// @ts-check
/**
 * Loaded ahead of a server by a test: its second worker ends by an error that nobody catches, as soon as there is a file by the
 * name that DIES_WHEN gives.
 */

import { existsSync } from 'node:fs'
import { isMainThread, workerData } from 'node:worker_threads'

const lookMs = 10

if (!isMainThread && workerData?.index === 1) {
  setInterval(() => {
    if (existsSync(process.env.DIES_WHEN ?? '')) throw new Error('a fault made by a test')
  }, lookMs)
}
