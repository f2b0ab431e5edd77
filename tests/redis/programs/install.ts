/** Installs what only the nightly test of programs needs into the cache: Sidekiq from Debian, and Bull and Socket.IO from npm. */

import { globSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cacheFolder } from '../../../tools/cache.mjs'
import { execute, unpackPrograms } from '../../../tools/debian.mjs'

const dependencies = {
  '@socket.io/redis-adapter': '8.3.0',
  bull: '4.16.5',
  ioredis: '5.6.1',
  'socket.io': '4.8.4',
  'socket.io-client': '4.8.4',
}

export function install(): { ruby: string; sidekiq: string; env: Record<string, string> } {
  const folder = join(cacheFolder, 'sidekiq')
  const modules = join(cacheFolder, 'redis-programs')
  const packages = ['ruby-sidekiq=6.4.1+*', 'ruby3.1', 'libruby3.1']
  unpackPrograms({ title: 'Sidekiq', folder, packages, programs: { ruby: 'usr/bin/ruby3.1' } })
  mkdirSync(modules, { recursive: true })
  writeFileSync(join(modules, 'package.json'), JSON.stringify({ private: true, dependencies }))
  execute('npm', ['install', '--prefix', modules, '--ignore-scripts', '--no-audit', '--no-fund'])
  const paths = (...patterns: string[]): string =>
    patterns.flatMap((pattern) => globSync(join(folder, 'root/usr', pattern))).join(':')
  const env = {
    MODULES: modules,
    PYTHONPYCACHEPREFIX: join(modules, 'python'),
    RUBYLIB: paths('lib/ruby/vendor_ruby', 'lib/ruby/3.1.0', 'lib/*/ruby/3.1.0', 'lib/*/ruby/vendor_ruby/3.1.0'),
    GEM_PATH: `${paths('share/rubygems-integration/*', 'lib/*/rubygems-integration/*', 'lib/ruby/gems/3.1.0')}:`,
  }
  return { ruby: join(folder, 'bin/ruby'), sidekiq: paths('bin/sidekiq'), env }
}
