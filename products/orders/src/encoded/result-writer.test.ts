/** The hand-written encoder of `ExecuteResponse`, against a reader that is compiled from the published .proto. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader'
import { Random, seedsFor } from '@orbitkv/base'
import { ResultWriter } from './result-writer.ts'

const definition = loadSync(join(import.meta.dirname, '../../../../serve/orders/orders.proto'), { longs: Number })
const { responseDeserialize } = (definition['orbit.orders.v1.Orders'] as ServiceDefinition).Execute!
const states = ['open', 'partially_filled', 'filled', 'cancelled', 'expired'] as const

for (const seed of seedsFor('result writer', { kept: [], fresh: 2 })) {
  test(`results are written and copied whole while the buffer grows, seed ${seed}`, () => {
    const random = new Random(seed)
    const id = () => random.between(1, 2 ** random.between(1, 31)) * random.pick([1, 2 ** 16])
    const order = () => ({ id: id(), state: random.between(1, 5), version: random.uint32() || 1 })
    const [writer, copier] = [new ResultWriter(0), new ResultWriter(0)]
    const results = Array.from({ length: 3000 }, () => {
      if (random.chance(10)) {
        const error = { code: 'orders.x', message: 'é'.repeat(2 ** random.below(15)), retry: 'later' } as const
        writer.reject(error)
        return { error }
      }
      const [ack, sell] = [{ ...order(), sequence: id() }, random.chance(2) ? order() : undefined]
      const sold = {
        sellId: sell?.id ?? 0,
        sellState: states[(sell?.state ?? 1) - 1]!,
        sellVersion: sell?.version ?? 0,
      }
      const duplicate = random.chance(2)
      writer.accept({ ...ack, ...sold, state: states[ack.state - 1]!, duplicate })
      return { ...ack, ...(duplicate && { duplicate }), ...(sell && { sell }) }
    })
    const response = writer.finish()
    for (let at = 0; at < response.length; ) at = copier.copy(response, at)
    for (const bytes of [response, copier.finish()])
      assert.deepEqual(responseDeserialize(Buffer.from(bytes)), { results })
  })
}
