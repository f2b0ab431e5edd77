/** Peer certificates that are valid in themselves, but that the other nodes would refuse. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { second } from '@orbitkv/base'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { checkFiles } from '../../cli/commands/config-files.ts'
import { loadConfig } from '../../config/load.ts'
import type { WorkerContext } from '../component.ts'
import { renewClusterCertificates } from './certificates.ts'
import type { Connections } from './connect.ts'

test('a renewal, a start and a check name what peers would refuse', { skip: missingOpenssl() }, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-peer-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const authority = makeAuthority(folder, 'own')
  const { certificateFile, keyFile } = authority.issue('peer')
  const env = {
    ORBIT_CLUSTER_COORDINATOR: 'http://127.0.0.1:1',
    ORBIT_CLUSTER_TLS_CERT_FILE: certificateFile,
    ORBIT_CLUSTER_TLS_KEY_FILE: keyFile,
    ORBIT_CLUSTER_TLS_CA_CERT_FILE: authority.certificateFile,
  }
  const config = loadConfig({ env, folder, args: { text: () => undefined, overrides: () => [] } })
  const logged: string[] = []
  const logger = { log: (...words: unknown[]) => logged.push(words.join(' ')), tell() {} }
  let renewals = 0
  const start = (): SimulatedClock => {
    const clock = new SimulatedClock()
    const worker = { config, clock, logger, index: 0, onStop() {}, shared: () => new Map() }
    const connections = { network: { use: () => renewals++ } }
    renewClusterCertificates(worker as unknown as WorkerContext, connections as unknown as Connections)
    return clock
  }
  const clock = start()
  const renew = async (usage: string, name = 'IP:127.0.0.1'): Promise<void> => {
    const signer = ['-CA', authority.certificateFile, '-CAkey', authority.keyFile]
    const extensions = ['-addext', `extendedKeyUsage=${usage}`, '-addext', `subjectAltName=${name}`]
    const subject = ['-key', keyFile, '-subj', '/CN=peer', '-out', certificateFile]
    execFileSync('openssl', ['req', '-x509', ...signer, ...subject, ...extensions], { stdio: 'pipe' })
    await clock.advance(2 * second)
  }

  for (const [reason, usage, name] of [
    [/lacks clientAuth/, 'serverAuth', undefined],
    [/lacks serverAuth/, 'clientAuth', undefined],
    [/does not name 127\.0\.0\.1/, 'serverAuth,clientAuth', 'DNS:localhost'],
  ] as const) {
    await renew(usage, name)
    assert.equal(renewals, 0)
    assert.match(logged.pop()!, reason)
    start()
    assert.match(logged.pop()!, reason)
    assert.match((await checkFiles(config, clock)).notes[0].note, reason)
  }
  await renew('serverAuth,clientAuth')
  assert.deepEqual([renewals, logged, (await checkFiles(config, clock)).notes], [1, [], []])
})
