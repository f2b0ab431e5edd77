/** The Redis client: fragmented and malformed replies, and servers that are unreachable or disconnect. */

import assert from 'node:assert/strict'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { test } from 'node:test'
import { hasCode } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { parseUrl, type Reply, ReplyParser, RespClient, ServerError } from './resp.ts'
import { globOfPrefix } from './server-link.ts'

function parse(input: string, blockBytes: number): Reply[] {
  const parser = new ReplyParser()
  const replies: Reply[] = []
  const bytes = Buffer.from(input, 'latin1')
  for (let position = 0; position < bytes.length; position += blockBytes) {
    parser.add(bytes.subarray(position, position + blockBytes))
    for (let parsed = parser.next(); parsed !== undefined; parsed = parser.next()) replies.push(parsed.reply)
  }
  return replies
}

test('every kind of reply is parsed, with any block size', () => {
  const stream = '+OK\r\n-ERR no\r\n:-42\r\n$3\r\na\r\n\r\n$-1\r\n*-1\r\n*3\r\n$0\r\n\r\n:1\r\n*1\r\n+x\r\n_\r\n'
  const expected = [
    'OK',
    new ServerError('ERR no'),
    -42,
    new Uint8Array(Buffer.from('a\r\n')),
    null,
    null,
    [new Uint8Array(0), 1, ['x']],
    null,
  ]
  for (let blockBytes = 1; blockBytes <= stream.length; blockBytes++)
    assert.deepEqual(parse(stream, blockBytes), expected)
})

test('malformed replies are reported, and declared sizes are bounded', () => {
  for (const wrong of ['HTTP/1.1 400\r\n', ':x\r\n', '$99999999999\r\n', `${'*1\r\n'.repeat(20)}`])
    assert.throws(() => parse(wrong, 1000), wrong)
})

test('URLs are parsed, and invalid ones are rejected without their password', () => {
  const plain = { user: '', isSecure: false }
  assert.deepEqual(parseUrl('redis://localhost'), { host: 'localhost', port: 7379, ...plain })
  assert.deepEqual(parseUrl('redis://[::1]:6379/0'), { host: '::1', port: 6379, ...plain })
  const secure = { host: 'localhost', port: 7379, user: 'a da', isSecure: true }
  assert.deepEqual(parseUrl('rediss://a%20da@localhost'), secure)
  for (const [url, fault] of [
    ['localhost:7379', /redis:/],
    ['http://localhost', /http:\/\/ is not redis:\/\//],
    ['redis://me:secret@localhost', /pass the password in ORBIT_REDIS_PASSWORD/],
    ['redis://:secret@localhost', /pass the password in ORBIT_REDIS_PASSWORD/],
    ['redis://me:sec@ret@local host', /cannot be parsed/],
    ['redis://localhost/3', /only database 0/],
    ['redis://', /no host|cannot be parsed/],
    ['', /cannot be parsed/],
  ] as const) {
    assert.throws(
      () => parseUrl(url),
      (error) => hasCode(error, 'cli.bad_url') && fault.test(String(error)) && !/secret|ret@/.test(String(error)),
      url,
    )
  }
})

test('glob characters in a prefix are escaped', () => {
  assert.equal(Buffer.from(globOfPrefix(Buffer.from('a*?[b]\\'))).toString(), 'a\\*\\?\\[b\\]\\\\*')
})

async function withServer(serve: (socket: Socket) => void, use: (url: string) => Promise<void>): Promise<void> {
  const sockets: Socket[] = []
  const server: Server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => undefined)
    serve(socket)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  try {
    await use(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`)
  } finally {
    for (const socket of sockets) socket.destroy()
    await new Promise((resolve) => server.close(resolve))
  }
}

test('replies come back in the order of the commands', () =>
  withServer(
    (socket) => socket.once('data', () => socket.write(':1\r\n:2\r\n')),
    async (url) => {
      const client = await RespClient.connect(url, realClock)
      assert.deepEqual(await Promise.all([client.send(['A']), client.send(['B'])]), [1, 2])
      await client.close()
    },
  ))

test('the client authenticates first, or reports why it cannot', async () => {
  const asked: string[] = []
  const serve = (answer: string) => (socket: Socket) =>
    socket.on('data', (bytes) => {
      asked.push(bytes.toString())
      socket.write(answer)
    })
  await withServer(serve('+OK\r\n'), async (url) => {
    const withUser = url.replace('//', '//ada@')
    const client = await RespClient.connect(withUser, realClock, { password: 'pw' })
    assert.equal(await client.send(['PING']), 'OK')
    await client.close()
    assert.deepEqual(asked, ['*3\r\n$4\r\nAUTH\r\n$3\r\nada\r\n$2\r\npw\r\n', '*1\r\n$4\r\nPING\r\n'])
    await assert.rejects(RespClient.connect(withUser, realClock), (error) => hasCode(error, 'cli.bad_url'))
  })
  await withServer(serve('-WRONGPASS no\r\n'), async (url) => {
    await assert.rejects(
      RespClient.connect(url, realClock, { password: 'pw' }),
      (error) => hasCode(error, 'cli.server_password') && /WRONGPASS no;/.test(String(error)),
    )
  })
})

test('a non-Redis server, a disconnect and an unreachable server each have their own error', async () => {
  await withServer(
    (socket) => socket.once('data', () => socket.write('HTTP/1.1 400 Bad Request\r\n')),
    async (url) => {
      const client = await RespClient.connect(url, realClock)
      await assert.rejects(client.send(['PING']), (error) => hasCode(error, 'cli.not_redis'))
    },
  )
  let gone = ''
  await withServer(
    (socket) => socket.once('data', () => socket.end()),
    async (url) => {
      gone = url
      const client = await RespClient.connect(url, realClock)
      await assert.rejects(client.send(['PING']), (error) => hasCode(error, 'cli.server_left'))
      await assert.rejects(
        client.send(['PING']),
        (error) => hasCode(error, 'cli.server_left'),
        'later commands fail too',
      )
    },
  )
  await assert.rejects(
    RespClient.connect(gone, realClock),
    (error) => hasCode(error, 'cli.no_server') && /ECONNREFUSED/.test(String(error)),
  )
})
