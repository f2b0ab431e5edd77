/** Memory under the requests of a kube-apiserver whose objects are created, updated and deleted all the time. */

import { MiB } from '@orbitkv/base'
import { prefixRange, rpc } from '@orbitkv/etcd'
import { residentMemory } from '../harness/process-stats.ts'
import { compare, type Part, type Server } from './servers.ts'

const resources = 60
const writers = 8
const updates = 3
const objectBytes = 4096
const objectsPerCompaction = 500

export async function runChurn({ client }: Pick<Server, 'client'>, objects: number): Promise<void> {
  const watches = Array.from({ length: resources }, (_, resource) => {
    const stream = client.stream(rpc.watch)
    stream.send({ create_request: { ...prefixRange(Buffer.from(`/registry/${resource}/`)), prev_kv: true } })
    const drain = async (): Promise<void> => {
      for await (const _ of stream.responses);
    }
    // It ends by being cancelled.
    drain().catch(() => {})
    return stream
  })
  let next = 0
  let compactAt = 1
  async function write(): Promise<void> {
    for (let object = next++; object < objects; object = next++) {
      const key = Buffer.from(`/registry/${object % resources}/default/object-${object}`)
      let mod_revision = 0
      for (let step = 0; step <= updates + 1; step++) {
        const value = Buffer.alloc(objectBytes, step)
        const { header } = await client.call(rpc.txn, {
          compare: [{ key, target: 'MOD', mod_revision }],
          success: [step > updates ? { request_delete_range: { key } } : { request_put: { key, value } }],
          failure: [{ request_range: { key } }],
        })
        mod_revision = header!.revision
      }
      if (object % objectsPerCompaction !== objectsPerCompaction - 1) continue
      await client.call(rpc.compact, { revision: compactAt })
      compactAt = mod_revision
    }
  }
  await Promise.all(Array.from({ length: writers }, write))
  for (const stream of watches) stream.cancel()
}

export const churn: Part = async (servers, { quick }) => {
  const objects = quick ? 400 : 4000
  for (const server of servers) await runChurn(server, objects)
  const memory = servers.map(({ pid }) => residentMemory(pid))
  const column = (kind: 'allBytes' | 'anonymousBytes'): number[][] => memory.map((one) => [one[kind] / MiB])
  return {
    settings: {
      churn: `${objects} objects of 4 KiB, each created, updated ${updates} times and deleted by ${writers} writers, with ${resources} watches and regular compactions`,
    },
    comparisons: [
      compare({ part: 'churn', name: 'resident memory', unit: 'MiB', target: 0.5 }, column('allBytes')),
      compare({ part: 'churn', name: 'private memory', unit: 'MiB', target: 0.5 }, column('anonymousBytes')),
    ],
  }
}
