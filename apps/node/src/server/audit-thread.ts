/** The thread that appends to the audit log, for audit-file.ts. It posts the error that begins a run of lost entries. */

import { appendFileSync, closeSync, fstatSync, fsyncSync, openSync } from 'node:fs'
import { type MessagePort, parentPort, workerData } from 'node:worker_threads'

const { path, mode, pending, failures } = workerData as {
  path: string
  mode: number
  pending: Int32Array
  failures: Int32Array
}
let lost = 0

parentPort!.on('message', (message: { entry: object; dropped: number } | { answer: MessagePort }) => {
  if ('answer' in message) message.answer.postMessage(lost === 0 && sync())
  else append(message.entry, message.dropped)
})
countDown()

function append(entry: object, dropped: number): void {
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
}

function sync(): boolean {
  try {
    const descriptor = openSync(path, 'a', mode)
    try {
      // A pipe or a terminal has nothing to sync.
      if (fstatSync(descriptor).isFile()) fsyncSync(descriptor)
    } finally {
      closeSync(descriptor)
    }
    return true
  } catch {
    return false
  }
}

function countDown(): void {
  Atomics.sub(pending, 0, 1)
  Atomics.notify(pending, 0)
}
