/** The lives of tests/backends/backup-life.ts on MinIO and Azurite, whose conditional create the owner's record relies on. */

import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { backends, live } from '../backends/backup-life.ts'
import { noAzurite, noMinio, s3Env, startAzurite, startS3 } from './servers.ts'

const seedsOn = (service: string): number[] => seedsFor(`backup lives on ${service}`, { kept: [], fresh: 2 })

test('lives on MinIO', { skip: noMinio }, async (t) => {
  const { endpoint, close } = await startS3()
  t.after(close)
  for (const seed of seedsOn('MinIO')) {
    const target = `s3://bucket/${seed}?${new URLSearchParams({ endpoint })}`
    await t.test(`seed ${seed}`, (t) => live(t, { backend: backends[seed % 4], seed, target, env: s3Env }))
  }
})

test('lives on Azurite', { skip: noAzurite }, async (t) => {
  const { connectionString, close } = await startAzurite()
  t.after(close)
  const env = { AZURE_STORAGE_CONNECTION_STRING: connectionString }
  for (const seed of seedsOn('Azurite'))
    await t.test(`seed ${seed}`, (t) =>
      live(t, { backend: backends[seed % 4], seed, target: `azure://data/${seed}`, env }),
    )
})
