/** Keys of the etcd API, through the calls that its listener makes. */

import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { allKeys, etcdService, type PutResponse, type RangeResponse, rpc } from '@orbitkv/etcd'
import { etcdShard } from '@orbitkv/routing'
import { type Connection, type CreateWorkload, wholly } from './workload.ts'

export const etcd: CreateWorkload = ({ random }) => ({
  name: 'etcd',
  place: { shard: etcdShard },
  services: [etcdService({ registry: new AccessRegistry(new Catalogue([])), random: () => random.uint32() })],
  async write(connection, id) {
    const request = rpc.put.request.create({ key: Buffer.from(id), value: Buffer.from(id) })
    const { header } = await call<PutResponse>(connection, 'put', request)
    const { revision } = header!
    return {
      positions: [`etcd revision ${revision}`],
      resume: (later) => call(later, 'range', rpc.range.request.create({ ...allKeys, revision })),
    }
  },
  async read(connection) {
    const { kvs } = await call<RangeResponse>(connection, 'range', rpc.range.request.create(allKeys))
    return wholly(kvs.map(({ key }) => Buffer.from(key).toString()))
  },
})

async function call<Response extends object>(
  { router }: Connection,
  operation: string,
  request: object,
): Promise<Response> {
  const { value } = await router.call<Response>(etcdShard, 'etcd', { operation, request, caller: 'server' })
  if ('failure' in value) throw new Error(`etcd: ${value.failure}`)
  return value
}
