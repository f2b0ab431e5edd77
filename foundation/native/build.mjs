/**
 * Compiles the addon. It is plain JavaScript, so that it runs on Node 18 before the workspace is set up.
 *
 * `node foundation/native/build.mjs` builds for this machine with its C compiler, into build/Release, unless the output is
 * newer than every source and `--force` is not given. `--prebuilds` builds for every supported platform with `zig cc`, into
 * prebuilds/. On failure it prints one line to stderr and exits with status 1.
 *
 * It calls the compiler directly. The addon is a few C files that use Node-API, whose headers are the same for every
 * Node since 18.17, so one compiler call is enough. node-gyp would need Python, make and usually a header download.
 */

import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, renameSync, rmSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

export const packageDirectory = dirname(fileURLToPath(import.meta.url))
export const outputFile = join(packageDirectory, 'build', 'Release', 'orbitkv_native.node')

export const flags = ['-O3', '-std=c11', '-Wall', '-Wextra', '-fvisibility=hidden']

/** The zig target of each prebuilt addon, by its name in prebuilds/. src/load-addon.ts derives the same names. */
export const prebuildTargets = {
  'linux-x64-glibc': 'x86_64-linux-gnu.2.28',
  'linux-x64-musl': 'x86_64-linux-musl',
  'linux-arm64-glibc': 'aarch64-linux-gnu.2.28',
  'linux-arm64-musl': 'aarch64-linux-musl',
  'darwin-x64': 'x86_64-macos.11.0',
  'darwin-arm64': 'aarch64-macos.11.0',
  'win32-x64': 'x86_64-windows-gnu',
}

/** Finds the directory with node_api.h: in the workspace, the running Node, or the system. */
export function findHeaders() {
  const candidates = []
  for (let folder = packageDirectory; folder !== dirname(folder); folder = dirname(folder)) {
    candidates.push(join(folder, 'node_modules', 'node-api-headers', 'include'))
  }
  candidates.push(resolve(realpathSync(process.execPath), '..', '..', 'include', 'node'))
  if (process.env.npm_config_nodedir) candidates.push(join(process.env.npm_config_nodedir, 'include', 'node'))
  candidates.push('/usr/include/node', '/usr/local/include/node')
  return candidates.find((folder) => existsSync(join(folder, 'node_api.h')))
}

function sources() {
  const folder = join(packageDirectory, 'c')
  return readdirSync(folder).map((name) => join(folder, name))
}

/** Whether a built addon is newer than every source. */
export function isUpToDate(output = outputFile) {
  if (!existsSync(output)) return false
  const builtAt = statSync(output).mtimeMs
  return [...sources(), fileURLToPath(import.meta.url)].every((file) => statSync(file).mtimeMs <= builtAt)
}

export function prebuildFile(name) {
  return join(packageDirectory, 'prebuilds', `${name}.node`)
}

/** Compiles the addon for this machine. Returns undefined on success, or a one-line reason for the failure. */
export function build() {
  if (process.platform === 'win32') return buildOnWindows()
  const compilers = process.env.CC ? [process.env.CC] : ['cc', 'gcc', 'clang']
  const compiler = compilers.find((name) => runs(name, '--version'))
  const remedy = process.platform === 'darwin' ? 'run xcode-select --install' : 'Debian: apt-get install gcc libc6-dev'
  if (compiler === undefined) return `no C compiler (${compilers.join(', ')}; ${remedy})`
  return compile([compiler], process.platform, outputFile)
}

/** The sources need MinGW's headers, which zig brings. */
function buildOnWindows() {
  const zig = process.env.ZIG ?? 'zig'
  if (runs(zig, 'version')) return compile([zig, 'cc', '-target', prebuildTargets['win32-x64']], 'win32', outputFile)
  const compiler = [process.env.CC ?? 'gcc'].find((name) => runs(name, '--version'))
  if (compiler === undefined) return 'no C compiler (run winget install zig.zig, or set ZIG to the path of zig.exe)'
  return compile([compiler], 'win32', outputFile)
}

/** Cross-compiles the addon for every supported platform. Returns like `build`. */
export function buildPrebuilds() {
  const zig = process.env.ZIG ?? 'zig'
  if (!runs(zig, 'version')) return `${zig} does not run; install zig 0.15 or later, or set ZIG to its path`
  for (const [name, target] of Object.entries(prebuildTargets)) {
    if (isUpToDate(prebuildFile(name))) continue
    const problem = compile([zig, 'cc', '-target', target, '-s'], name.split('-')[0], prebuildFile(name))
    if (problem !== undefined) return `${name}: ${problem}`
  }
  return undefined
}

function runs(program, argument) {
  return spawnSync(program, [argument], { stdio: 'ignore' }).status === 0
}

function compile([compiler, ...options], platform, output) {
  const headers = findHeaders()
  if (headers === undefined) return 'the headers of Node are missing (node_api.h; run npm install node-api-headers)'
  // Build in a temporary directory and rename, so that a process loading the old addon is not affected.
  const temporary = `${output}.${process.pid}`
  try {
    mkdirSync(temporary, { recursive: true })
  } catch {
    return `${packageDirectory} is not writable; import orbitkv once as the user who installed it`
  }
  const files = sources().filter((file) => file.endsWith('.c'))
  const parameters = [...options, ...flags, '-shared', '-fPIC', '-DNAPI_VERSION=9', '-I', headers, ...files]
  const built = join(temporary, 'orbitkv_native.node')
  const run = spawnSync(compiler, [...parameters, ...linkingOn(platform), '-o', built], { encoding: 'utf8' })
  if (run.status === 0) renameSync(built, output)
  rmSync(temporary, { recursive: true })
  if (run.status === 0) return undefined
  const text = `${run.stderr ?? ''}`.split('\n').find((line) => line.includes('error')) ?? `status ${run.status}`
  return `${compiler} failed: ${text.trim()}`
}

/** How the addon reaches the functions of Node, which exist only in the program that loads it. */
function linkingOn(platform) {
  if (platform === 'darwin') return ['-undefined', 'dynamic_lookup']
  if (platform !== 'win32') return ['-lpthread']
  const calls = sources().flatMap((file) => readFileSync(file, 'utf8').match(/\bnapi_\w+(?=\()/g) ?? [])
  const imports = [...new Set(calls), 'uv_get_osfhandle'].map((name) => `each(${name})`)
  return ['-DBUILDING_NODE_EXTENSION', `-DIMPORTS(each)=${imports.join(' ')}`]
}

if (process.argv[1] !== undefined && realpathSync(process.argv[1]) === realpathSync(fileURLToPath(import.meta.url))) {
  let problem
  if (process.argv.includes('--prebuilds')) problem = buildPrebuilds()
  else if (process.argv.includes('--force') || !isUpToDate()) problem = build()
  if (problem !== undefined) {
    console.error(`the native addon was not built: ${problem}`)
    process.exitCode = 1
  }
}
