/** Whose forwarded address counts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { httpConfig } from './config.ts'
import { TrustedProxies } from './proxies.ts'
import { openShards, serve } from './server-suite.ts'

test('the client is the nearest hop that is not trusted', () => {
  const proxies = new TrustedProxies('127.0.0.1,10.0.0.0/8,fd00::/8')
  for (const [peer, header, client] of [
    ['192.0.2.1', '192.0.2.2', '192.0.2.1'],
    ['127.0.0.1', undefined, '127.0.0.1'],
    ['::ffff:127.0.0.1', '192.0.2.2', '192.0.2.2'],
    ['127.0.0.1', '192.0.2.9, 192.0.2.2, 10.1.1.1', '192.0.2.2'],
    ['127.0.0.1', '192.0.2.9, unknown, 10.1.1.1', '10.1.1.1'],
    ['127.0.0.1', '192.0.2.2:4711', '192.0.2.2'],
    ['fd00::1', '[2001:db8::1]:4711', '2001:db8::1'],
    ['127.0.0.1', '', '127.0.0.1'],
    ['', '192.0.2.2', ''],
  ] as const) {
    assert.equal(proxies.clientOf(peer, header), client, `${peer} ${header}`)
  }
  assert.equal(new TrustedProxies('').clientOf('127.0.0.1', '192.0.2.2'), '127.0.0.1')
})

test('the setting takes only addresses and ranges', () => {
  for (const trustedProxies of ['localhost', '*', '10.0.0.0/33', '10.0.0.0/', '::/129']) {
    assert.throws(() => httpConfig.parse({ trustedProxies }), /must list addresses or ranges/)
  }
})

test('each forwarded address has its own rate, and a remote one needs a password', async (t) => {
  const { send } = await serve(t, await openShards(t), {
    limits: { trustedProxies: '127.0.0.1' },
    access: { limits: { addressCommandsPerSecondMax: 1 } },
  })
  const statusFor = async (address: string) =>
    (await send('GET /v1/kv', undefined, { 'x-forwarded-for': address })).status
  const statuses = await Promise.all(Array(20).fill('127.0.0.2').map(statusFor))
  assert.deepEqual(
    [statuses.includes(429), await statusFor('127.0.0.3'), await statusFor('192.0.2.1')],
    [true, 200, 403],
  )
})
