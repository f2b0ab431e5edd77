/** Reads recipes from the manual, and runs their programs, and the proxies that they configure, on loopback ports. */

import assert from 'node:assert/strict'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'

export function recipesOf(page: string, language: string): string[] {
  const blocks = readFileSync(join(root, 'docs', page), 'utf8').matchAll(
    new RegExp(`^\`{3}(?:${language})\\n(.*?)^\`{3}`, 'gms'),
  )
  return Array.from(blocks, ([, text]) => text)
}

/** Saves each TypeScript block of a page whose first line is a comment with the name of a file in the project's own folder. */
export function saveRecipes(page: string, folder: string, edit = (text: string) => text): void {
  for (const text of recipesOf(page, 'ts')) {
    const [, name] = /^\/\/ ([\w.]+\.ts)\n/.exec(text) ?? []
    if (name !== undefined) writeFileSync(join(folder, name), edit(text))
  }
}

/** Makes a project of a page's files. `printed` is the output that the page promises. */
export function projectOf(t: TestContext, page: string, edit?: (text: string) => string) {
  const folder = temporaryFolder(t).path
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'dir')
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  saveRecipes(page, folder, edit)
  const [, printed] = /^It prints:\n\n`{3}\n(.*?)^`{3}/ms.exec(readFileSync(join(root, 'docs', page), 'utf8')) ?? []

  function start(file: string, env: NodeJS.ProcessEnv = {}): TestProcess {
    const program = new TestProcess([process.execPath, ...nodeFlags, file], { folder, env })
    t.after(() => program.kill())
    return program
  }

  async function run(file: string): Promise<string> {
    const { code, stdout, stderr } = await start(file).finished
    assert.deepEqual({ code, stderr }, { code: 0, stderr: '' }, stdout + stderr)
    return stdout
  }

  return { printed, start, run }
}

export function replaced(text: string, old: string, replacement: string): string {
  assert.ok(text.includes(old), `the recipe has ${old}`)
  return text.replace(old, () => replacement)
}

const temporaryPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`)

/** The settings around a recipe are those of Debian's files, without their users, logs and paths. */
const proxies = {
  nginx: {
    args: ['-p', '.', '-e', 'stderr', '-c'],
    fileOf: (recipe: string, address: string) => `daemon off; master_process off; pid pid; events {}
      http { access_log off; sendfile on; tcp_nopush on; gzip on; ${temporaryPaths.join(' ')}
      ${replaced(recipe, 'listen 80', `listen ${address}`)} }`,
  },
  haproxy: {
    args: ['-db', '-f'],
    fileOf: (recipe: string, address: string) =>
      `global\n maxconn 200\ndefaults\n mode http\n timeout connect 5000\n timeout client 50000\n timeout server 50000
      ${replaced(recipe, 'bind :80', `bind ${address}`)}`,
  },
}

/** `ports` replaces each upstream port of the page. Resolves to the proxy's origin. */
export async function startProxy(
  t: TestContext,
  name: keyof typeof proxies,
  page: string,
  ports: Record<string, number>,
): Promise<string> {
  const folder = temporaryFolder(t).path
  const address = `127.0.0.1:${await freePort()}`
  const recipe = recipesOf(page, name)[0].replace(/(?<=127\.0\.0\.1:)\d+/g, (port) =>
    String(ports[port] ?? assert.fail(port)),
  )
  writeFileSync(join(folder, 'proxy.conf'), proxies[name].fileOf(recipe, address))
  const proxy = new TestProcess([name, ...proxies[name].args, 'proxy.conf'], { folder })
  t.after(() => proxy.kill())
  await eventually(
    async () => proxy.child.exitCode !== null || fetch(`http://${address}/favicon.ico`, { method: 'HEAD' }),
  )
  assert.equal(proxy.child.exitCode, null, proxy.output)
  return `http://${address}`
}
