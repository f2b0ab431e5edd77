/** Azure Blob Storage as an object store and as the cold tier, on Azurite. */

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ContainerClient } from '@azure/storage-blob'
import { collect } from '@orbitkv/http/suite'
import { openAzureObjects } from '@orbitkv/objects'
import { realClock } from '@orbitkv/runtime'
import { restore, tiersOf } from 'orbitkv'
import { azureKey as key, noAzurite as skip, startAzurite } from '../objects/servers.ts'
import { objectStoreSuite } from '../objects/suite.ts'
import { roundTrip } from './round-trip.ts'
import { assertWhole, backends, directories, fill, openTiered } from './stores.ts'

let connectionString = ''
let azurite: Awaited<ReturnType<typeof startAzurite>> | undefined

before(async () => {
  if (skip) return
  azurite = await startAzurite()
  connectionString = azurite.connectionString
})
after(() => azurite?.close())

let opened = 0
const open = (target: string, text = connectionString) =>
  openAzureObjects(target, { clock: realClock, connectionString: text })
objectStoreSuite('azure', () => open(`azure://data/${opened++}`), skip)

test('a wrong container, key or connection string is reported', { skip }, async () => {
  await assert.rejects((await open('azure://absent')).head('a'), { code: 'objects.no_bucket' })
  const stranger = await open('azure://data', connectionString.replace(key, 'AAAA'))
  await assert.rejects(stranger.get('a'), { code: 'objects.denied' })
  await assert.rejects(open('azure://data', 'AccountKey=secret'), (error: Error) => !error.message.includes('secret'))
})

test('altered bytes are an error', { skip }, async () => {
  const objects = await open('azure://data')
  await objects.put('altered', Buffer.from('before'))
  const blob = new ContainerClient(connectionString, 'data').getBlockBlobClient('altered')
  await blob.upload('behind', 6, { metadata: (await blob.getProperties()).metadata ?? {} })
  await assert.rejects(objects.getRange('altered', 0, 3), { code: 'objects.corrupt' })
})

for (const backend of backends) {
  test(`${backend}: values go to Azure and are read from there`, { skip }, async (t) => {
    const store = await openTiered(directories(t).data, { coldTarget: `azure://data/${backend}` }, { backend })
    await fill(store)
    assert.ok((await tiersOf(store).move('cold')).coldBytes > 0)
    await assertWhole(store)
    assert.equal(store.stats().details.coldFetches, (await tiersOf(store).status()).coldObjects)
    await store.close()
  })
}

test('a backup goes to Azure and is restored from there', { skip }, async (t) => {
  const { root, data } = directories(t)
  const store = await openTiered(data, undefined)
  t.after(() => store.close())
  await fill(store)
  await store.backup('azure://data/backups')
  await restore('azure://data/backups', `${root}/restored`)
  const restored = await openTiered(`${root}/restored`, undefined)
  t.after(() => restored.close())
  await assertWhole(restored)
})

test('the commands move values to Azure and back', { skip }, async (t) => {
  const env = { ORBIT_DATA_TIERING_COLD_STORAGE_BACKEND: 'azure', ORBIT_DATA_TIERING_COLD_BUCKET: 'data/commands' }
  await roundTrip(t, env)
  assert.notDeepEqual(await collect((await open('azure://data/commands')).list('cold/')), [])
})
