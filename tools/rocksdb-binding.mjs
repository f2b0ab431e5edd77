// @ts-check
/**
 * Installs RocksDB's prebuilt binary where npm left it out. It is an optional dependency that requires Node 22, so npm
 * on an older Node skips it, although it will be loaded by the pinned Node. Called by setup.mjs.
 */

import { existsSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { nodePackage, npmCommand, root, run } from './toolchain.mjs'

export async function installRocksdbBinding() {
  const modules = join(root, 'node_modules')
  const manifestPath = join(modules, '@harperfast/rocksdb-js/package.json')
  // Without a pinned Node, the machine's own is new enough. The pinned one for Linux needs glibc.
  if (!nodePackage() || !existsSync(manifestPath)) return
  const name = `@harperfast/rocksdb-js-${process.platform}-${process.arch}${process.platform === 'linux' ? '-glibc' : ''}`
  const version = JSON.parse(readFileSync(manifestPath, 'utf8')).optionalDependencies[name]
  if (version === undefined || existsSync(join(modules, name))) return
  const prefix = join(modules, '.cache', `rocksdb-${version}`)
  const installed = join(prefix, 'node_modules', name)
  if (!existsSync(installed)) {
    const { command, args, env } = npmCommand()
    const flags = ['--prefix', prefix, '--no-save', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
    await run(command, [...args, 'install', ...flags, `${name}@${version}`], {
      env,
      stdio: ['inherit', 2, 2],
      shell: command.endsWith('.cmd'),
    })
  }
  if (!existsSync(installed)) return console.error(`setup: ${name} is not installed; the backend rocksdb will not load`)
  rmSync(join(modules, name), { force: true })
  symlinkSync(installed, join(modules, name), 'junction')
}
