/** The reader of commands in batches against the general codec, which reads single commands. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { ordersMethods } from './messages.ts'

const { submit, execute } = ordersMethods

function outcome(decode: () => unknown) {
  try {
    return decode()
  } catch {
    return 'malformed'
  }
}

test('a command reads the same in a batch, also with unknown fields and damage', () => {
  const random = new Random(1)
  const names = { instrument: 'BTC', clientOrderId: 'a client order id', user: 'çem', price: '1.5', quantity: '2' }
  const whole = submit.request.encode({ ...names, type: 'amend', side: 'sell', id: 2 ** 40, version: 3, expiresAt: 7 })
  for (let round = 0; round < 2000; round++) {
    const bytes = Buffer.from(round % 10 === 9 ? whole.subarray(0, random.below(whole.length)) : whole)
    if (round > 0 && bytes.length > 0) bytes[random.below(bytes.length)] = random.below(128)
    assert.deepEqual(
      outcome(() => execute.request.decode(Buffer.from([0x0a, bytes.length, ...bytes])).commands[0]),
      outcome(() => submit.request.decode(bytes)),
    )
  }
})
