/** Takes the shop of the embedded tutorial, with its data, to a second process, a server and a cluster. */

import assert from 'node:assert/strict'
import { readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { TestCluster } from '../cluster/harness.ts'
import { startServer } from '../support/orbit.ts'
import { TestProcess } from '../support/process.ts'
import type { Walkthrough } from './walkthrough.ts'

/** Adds a product, and lists those that were added at the earlier stages. */
const visit = `import { db, products, sales } from './shop.ts'
  await products.put(process.argv[2], { category: 'stage', stock: 0 })
  for await (const { key } of products.index('byCategory').range({ prefix: ['stage'] })) console.log(key)
  for await (const { value } of sales.range()) value.at.getTime()
  await db.close()`

/** `reader` has followed the tutorial. */
export async function moveShopUp(t: TestContext, reader: Walkthrough): Promise<void> {
  const folder = reader.directory
  const shop = readFileSync(join(folder, 'shop.ts'), 'utf8')
  const installed = { launcher: realpathSync(join(folder, 'node_modules/.bin/orbit')), nodeFlags: [] }
  writeFileSync(join(folder, 'visit.ts'), visit)
  let stages = 0
  const runShop = (): Promise<string> => reader.run(`node fill.ts; node sell.ts; node visit.ts ${++stages}`)
  let expected = await runShop()
  async function runShopOn(where: string | string[]): Promise<void> {
    const changed = shop.replace(/'\.\/data', \{/, `${JSON.stringify(where)}, { timeout: 90_000,`)
    assert.notEqual(changed, shop)
    writeFileSync(join(folder, 'shop.ts'), changed)
    expected += `${stages + 1}\n`
    assert.equal(await runShop(), expected)
  }

  const keepOpen = `import './shop.ts'; setInterval(() => {}, 1000); console.log('open')`
  const owner = new TestProcess([process.execPath, '--input-type=module', '-e', keepOpen], { folder })
  await owner.says(/open/)
  await runShopOn('./data')
  await owner.kill()

  await reader.run('npx orbit convert --data ./data --shards 2 --into ./sharded')
  const data = join(folder, 'sharded')
  const server = await startServer(['--data', data, '--workers=2', '--http-port=0'], installed)
  await runShopOn(server.listeners.http.url).finally(() => server.stop())

  const cluster = new TestCluster(t)
  await cluster.startCoordinator()
  const first = await cluster.addNode({ ...installed, data })
  const others = [await cluster.addNode(installed), await cluster.addNode(installed)]
  await first.start()
  await Promise.all(others.map((node) => node.start()))
  await cluster.untilHealthy()
  const urls = cluster.nodes.map(({ url }) => url)
  await runShopOn(urls)
  await first.kill()
  await runShopOn(urls)
}
