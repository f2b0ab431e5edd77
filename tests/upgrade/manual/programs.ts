/** Part of `npm run test:upgrade`: the programs, commands, type samples and examples of the last release's manual work with this code. */

import assert from 'node:assert/strict'
import { globSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { checkTypes, section } from '../../packages/manual-suite.ts'
import { checkSampleTypes } from '../../packages/sample-types.ts'
import type { Walkthrough } from '../../packages/walkthrough.ts'
import { temporaryFolder } from '../../support/files.ts'
import { checkSteps, installed, manual, released } from './released-manual.ts'

const newProject = 'npm pkg set type=module; npm install /path/to/orbitkv.tgz valibot hono ws esbuild'
const printingGuides =
  'bundling expiry keyspaces opening records store tenants transactions watch orders operating/backup'

const webVisitor = `import { once } from 'node:events'
import { createServer } from 'node:http'
import { openActors } from 'orbitkv/actors'
import { actorHandler } from 'orbitkv/actors/http'
import { actorsOf, createClient } from 'orbitkv/client'
import { Assistant } from './assistant.ts'
import { User } from './login.ts'

const types = [User, Assistant]
const server = createServer(actorHandler(await openActors('data', { actors: types }), { types }).node)
await once(server.listen(0, '127.0.0.1'), 'listening')
const actors = actorsOf(createClient('http://127.0.0.1:' + server.address().port, { transport: 'http' }))
const credentials = await actors.get(User, 'ann').logIn('the first password')
await actors.get(User, 'ann').logIn('another password').catch(({ message }) => console.log(message))
console.log(await actors.get(Assistant, 'ann', { credentials }).history())
process.exit()
`

function blocksOf(page: string, language: string): string[] {
  return Array.from(page.matchAll(new RegExp(`^\`{3}${language}\\n(.*?)^\`{3}`, 'gms')), ([, block]) => block)
}

function printedBy(page: string): string {
  return /^(?:It|The last command) prints:\n\n```\n(.*?)^```$/ms.exec(page)![1]
}

function save(reader: Walkthrough, path: string, text: string): void {
  mkdirSync(dirname(join(reader.directory, path)), { recursive: true })
  writeFileSync(join(reader.directory, path), text)
}

/** Makes a project of the blocks whose first line is a comment with the name of a file. */
async function saveProject(reader: Walkthrough, page: string): Promise<void> {
  await reader.run(newProject)
  for (const block of blocksOf(page, 'ts')) {
    const [, name] = /^\/\/ (\S+\.ts)\n/.exec(block) ?? []
    if (name !== undefined) save(reader, name, reader.localize(block))
  }
}

async function checkFirstProgram(reader: Walkthrough, page: string): Promise<void> {
  await reader.run(newProject)
  const program = blocksOf(page, 'ts').find((block) => block.startsWith('import '))!
  save(reader, 'example.ts', program)
  assert.equal(await reader.run('node example.ts'), printedBy(page.slice(page.indexOf(program))))
}

for (const name of printingGuides.split(' '))
  released(`the program of docs/${name}.md`, (reader, read) => checkFirstProgram(reader, read(`docs/${name}.md`)))

released('the balances of docs/orders.md', (reader, read) =>
  checkFirstProgram(reader, section(read('docs/orders.md'), 'Balances')),
)

released('the type samples', async (_, read, t) => checkSampleTypes(installed, temporaryFolder(t).path, read))

released('the README', (reader, read) =>
  reader.follow(read('README.md').replace(/^```sh\n(npm start|npx orbit cluster dev)[\s\S]*?^```$/gm, '')),
)

for (const name of ['embedded', 'web-app']) {
  released(`docs/tutorials/${name}.md`, async (reader, read) => {
    await reader.follow(read(`docs/tutorials/${name}.md`))
    await reader.run(checkTypes)
  })
}

released('docs/tutorials/server.md', (reader, read) => reader.follow(read('docs/tutorials/server.md')))

released('the shop of docs/operating/server.md, and its revocation', async (reader, read) => {
  const page = read('docs/operating/server.md')
  const readAsShop = reader.localize('curl -sS -u "shop:$(cat shop.password)" http://127.0.0.1:8080/v1/kv/shop:name')
  await reader.follow(section(page, 'Example: a server for a shop'))
  assert.equal(await reader.run(readAsShop), 'Corner Tea')
  await reader.follow(section(read('docs/operating/users.md'), 'Revoking access'))
  assert.match(await reader.run(readAsShop), /"status":401/)
})

released('the cluster of docs/cluster.md', (reader, read) =>
  reader.follow(section(read('docs/cluster.md'), 'On one machine')),
)

released('the commands of docs/operating/backup.md', async (reader, read) => {
  const page = read('docs/operating/backup.md')
  const printed = await reader.run(blocksOf(page, 'sh')[0])
  assert.ok(printed.endsWith(printedBy(page)), printed)
})

released('the commands of docs/operating/moving.md', async (reader, read) => {
  const [commands] = blocksOf(read('docs/operating/moving.md'), 'sh')
  const printed = await reader.run(commands)
  for (const [, value] of commands.matchAll(/^orbit get .* # (.*)$/gm)) assert.ok(printed.includes(value), printed)
})

released('the requests of docs/http.md, and the program of docs/client.md', async (reader, read) => {
  await reader.run(newProject)
  await reader.start(reader.localize('orbit serve --http-port 8080'))
  const printed = await reader.run(reader.localize(blocksOf(read('docs/http.md'), 'sh').join('')))
  assert.match(printed, /hello/)
  assert.doesNotMatch(printed, /"error"/)
  const page = read('docs/client.md')
  save(reader, 'client.js', reader.localize(blocksOf(page, 'js').join('')))
  assert.equal(await reader.run('node client.js'), printedBy(page))
})

released('the show of docs/actors.md, and its test', async (reader, read) => {
  const page = read('docs/actors.md')
  await saveProject(reader, page)
  assert.equal(await reader.run('node main.ts'), printedBy(page))
  await reader.run('env -u NODE_TEST_CONTEXT node show.test.ts')
})

released('the definitions of docs/actor-runs.md', async (reader, read) => {
  await saveProject(reader, read('docs/actor-runs.md'))
  save(reader, 'services.ts', 'export const book = () => {}, release = book, mail = book, sessions = {}')
  await reader.run('for file in *.ts; do node "$file"; done')
})

released('the to-do list of docs/mounted-actors.md', async (reader, read) => {
  const page = read('docs/mounted-actors.md')
  await saveProject(reader, page)
  await reader.run('ln -s "$CHECKOUT/node_modules/@hono" node_modules/')
  await reader.start(
    reader.localize(`PORT=3000 DATA_DIR=data node server.ts | sed -u 's#Listening#http://127.0.0.1:#'`),
  )
  assert.equal(await reader.run('node visitor.ts'), printedBy(page))
})

released('the examples compile, and run as their README says', async (reader, read) => {
  await reader.run(newProject)
  for (const path of globSync('examples/{actors,orders}/**', { cwd: manual }))
    if (statSync(join(manual, path)).isFile()) save(reader, path, read(path))
  await reader.run(checkTypes.replace('*.ts', 'examples/*/*.ts examples/actors/web/*.ts'))
  const [match, serve] = blocksOf(read('examples/README.md'), 'sh')[0].trimEnd().split('\n').slice(-2)
  await reader.run(match)
  await reader.start(reader.localize(`${serve} --orders-port 0`))
})

released('a visitor of the web examples logs in, and reaches the assistant', async (reader, read) => {
  await reader.run(newProject)
  for (const name of ['login.ts', 'assistant.ts']) save(reader, name, read(`examples/actors/web/${name}`))
  save(reader, 'visitor.ts', webVisitor)
  const printed = await reader.run('SESSION_SECRET=0123456789abcdef node visitor.ts')
  assert.match(printed, /wrong password.*\n\[\]\n$/)
})

checkSteps()
