/** The URL of a source Redis server, whose password may contain anything. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withoutSecrets } from '@orbitkv/base'
import { parseUrl } from '../targets/resp.ts'
import { parseSourceAddress } from './address.ts'

test('a percent sign that starts no escape stands for itself', () => {
  const { user, password } = parseSourceAddress('redis://a%40b:50%off@127.0.0.1:1', undefined)
  assert.deepEqual([user, password], ['a@b', '50%off'])
  assert.equal(parseUrl('redis://50%off@127.0.0.1:1').user, '50%off')
})

test('a password with an unescaped delimiter is refused, and no part of it is shown', () => {
  for (const password of ['123/hunter2', '123?hunter2', '123#hunter2', 'hunter2/x', 'x@y/hunter2']) {
    assert.throws(
      () => parseSourceAddress(`redis://user:${password}@127.0.0.1:1`, undefined),
      (error) => {
        const { code, message } = error as Error & { code: string }
        assert.equal(code, 'cli.source_address')
        assert.doesNotMatch(message, /hunter2|123/)
        assert.match(withoutSecrets(message), /USER:PASSWORD@/)
        return true
      },
    )
  }
})
