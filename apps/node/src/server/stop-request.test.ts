/** Which of the events of Windows request a stop, and which abandon the command, so that an import does not cut over. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Interrupts } from '../cli/interrupts.ts'
import { onStopRequest } from './stop-request.ts'

for (const [signal, isAbandoned] of [
  ['SIGBREAK', false],
  ['SIGHUP', true],
] as const) {
  test(`on Windows, ${signal} stops a command, and ${isAbandoned ? 'abandons' : 'does not abandon'} it`, () => {
    const { platform } = process
    const interrupts = new Interrupts()
    Object.defineProperty(process, 'platform', { value: 'win32' })
    onStopRequest(interrupts)
    Object.defineProperty(process, 'platform', { value: platform })
    process.emit(signal)
    assert.deepEqual([interrupts.first, interrupts.isAbandoned], ['SIGTERM', isAbandoned])
  })
}
