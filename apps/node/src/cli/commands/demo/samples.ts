/** The demo's sample data that the HTTP API cannot write: Redis collections and etcd keys. */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { ServerLink } from '@orbitkv/transfer/targets'

const commands = [
  'HSET account:ada name Ada city London plan team',
  'RPUSH account:ada:viewed product:0007 product:0112 product:0031',
  'ZADD catalog:best-sellers 412 product:0007 268 product:0031 95 product:0112',
  'SADD catalog:materials oak steel linen copper glass',
  'XADD deliveries * order 1041 state packed',
  'XADD deliveries * order 1041 state shipped',
]

const etcdEntries = {
  '/config/checkout/currency': 'EUR',
  '/services/checkout/1': '{"address":"10.0.0.11:8443","zone":"a"}',
  '/services/checkout/2': '{"address":"10.0.1.12:8443","zone":"b"}',
}

const requestMsMax = 30 * second

export async function seedCollections(url: string, clock: Clock): Promise<void> {
  const link = await ServerLink.connect(url, clock)
  await Promise.all(commands.map((command) => link.ask(...command.split(' ')))).finally(() => link.close())
}

export async function seedEtcd(url: string): Promise<void> {
  const success = Object.entries(etcdEntries).map(([key, value]) => ({
    request_put: { key: btoa(key), value: btoa(value) },
  }))
  const request = { method: 'POST', body: JSON.stringify({ success }), signal: AbortSignal.timeout(requestMsMax) }
  await (await fetch(`${url}/v3/kv/txn`, request)).arrayBuffer()
}
