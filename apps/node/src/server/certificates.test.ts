/** Renewal of certificates from files that are unreadable, half written or expired. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { day } from '@orbitkv/base'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { CertificateRenewal } from './certificates.ts'
import type { WorkerContext } from './component.ts'

test('only usable certificates replace those in use, and each failure is logged once', {
  skip: missingOpenssl(),
}, (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-renewal-'))
  t.after(() => rmSync(folder, { recursive: true }))
  // This certificate lasts two days, so it has expired on the clock below.
  const expired = makeAuthority(folder, 'short')
  const live = join(folder, 'live')
  const path = join(live, 'certificate.pem')
  const issue = () => {
    const args = ['req', '-x509', '-key', expired.keyFile, '-days', '30', '-subj', '/CN=long', '-out', path]
    execFileSync('openssl', args)
    return readFileSync(path, 'utf8')
  }
  const read = () => ({ certificate: readFileSync(path, 'utf8'), key: expired.key, clients: 'none' as const })
  mkdirSync(live)
  const used = [issue()]
  const logged: string[] = []
  let poll = () => {}
  const clock = {
    now: () => Date.now() + 5 * day,
    after(_: number, callback: () => void) {
      poll = callback
      return { cancel() {} }
    },
  }
  const logger = { log: (_: string, __: string, error: Error) => logged.push(error.message), tell() {} }
  const expiries = new Map<string, number>()
  const worker = { clock, logger, onStop() {}, shared: () => expiries } as unknown as WorkerContext
  const use = ({ certificate = '' }) => void used.push(certificate)
  new CertificateRenewal(worker, { name: 'certificates', paths: () => [path], read, use }, read())
  assert.ok(expiries.get('certificates')! > Date.now())
  const assertRefused = (reason: RegExp) => {
    poll()
    poll()
    assert.equal(used.length, 1)
    assert.equal(logged.length, 1)
    assert.match(logged.pop()!, reason)
  }

  // A file in place of the folder makes even `stat` fail.
  renameSync(live, `${live}.away`)
  writeFileSync(live, '')
  assertRefused(/ENOTDIR/)
  rmSync(live)
  renameSync(`${live}.away`, live)
  writeFileSync(path, used[0].slice(0, 100))
  assertRefused(/TLS/)
  copyFileSync(expired.certificateFile, path)
  assertRefused(/expired on/)

  const renewed = issue()
  poll()
  poll()
  assert.deepEqual([used.slice(1), logged], [[renewed], []])
})
