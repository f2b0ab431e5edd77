/** A scan of a server that does not say which shards its port covers. The replies are those of release 0.9.0 with two workers. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { realClock } from '@orbitkv/runtime'
import { ReplyParser } from './resp.ts'
import { ServerTarget } from './server.ts'

const workerPort = 7380
const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`

async function scan(t: TestContext, localPort: number, masters: number): Promise<void> {
  const replies: Record<string, string> = {
    PING: '+PONG\r\n',
    INFO: bulk(`orbitkv_shards:1\r\nredis_mode:cluster\r\ntcp_port:${workerPort}\r\n`),
    CLUSTER: bulk(`cluster_size:${masters}\r\n`),
    CLIENT: bulk(`id=3 addr=127.0.0.1:50000 laddr=127.0.0.1:${localPort} fd=8\n`),
    SCAN: `*2\r\n${bulk('0')}*0\r\n`,
  }
  const server = createServer((socket) => {
    const parser = new ReplyParser()
    socket.on('data', (bytes: Buffer) => {
      parser.add(bytes)
      for (let parsed = parser.next(); parsed !== undefined; parsed = parser.next())
        socket.write(replies[Buffer.from((parsed.reply as Uint8Array[])[0]).toString()])
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const target = await ServerTarget.connect(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`, realClock)
  try {
    for await (const page of target.pages({})) assert.deepEqual(page, [])
  } finally {
    await target.close()
  }
}

test("a worker's own port is refused if other workers have shards", async (t) => {
  await assert.rejects(scan(t, workerPort, 2), { code: 'cli.server_partial' })
  await scan(t, workerPort, 1)
  await scan(t, 7379, 2)
})
