/** Credentials in the URLs of printed text. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withoutSecrets } from './secrets.ts'

test('a parameter of a URL that may be a credential is masked, and others stay', () => {
  for (const name of ['key', 'api_key', 'api-key', 'apiKey', 'auth', 'Authorization', 'pwd', 'pass', 'access_token'])
    assert.equal(
      withoutSecrets(`cannot reach http://127.0.0.1:4318/v1?region=eu&${name}=hunter2 today`),
      `cannot reach http://127.0.0.1:4318/v1?region=eu&${name}=*** today`,
    )
})
