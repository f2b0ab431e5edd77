/** The thread that appends to the audit log, for audit-file.ts. It posts the error that begins a run of lost entries. */

import { appendFileSync } from 'node:fs'
import { parentPort, workerData } from 'node:worker_threads'

const { path, mode, pending, failures } = workerData as {
  path: string
  mode: number
  pending: Int32Array
  failures: Int32Array
}
let lost = 0

parentPort!.on('message', ({ entry, dropped }: { entry: object; dropped: number }) => {
  lost += dropped
  const line = JSON.stringify({ ...entry, ...(lost > 0 && { lost }) })
  try {
    // JSON leaves the C1 controls unescaped, and a terminal would interpret them.
    const text = line.replace(/[\x7f-\x9f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`)
    appendFileSync(path, `${text}\n`, { mode })
    lost = 0
  } catch (error) {
    if (lost++ === 0) parentPort!.postMessage(error)
  }
  Atomics.store(failures, 0, lost)
  countDown()
})
countDown()

function countDown(): void {
  Atomics.sub(pending, 0, 1)
  Atomics.notify(pending, 0)
}
