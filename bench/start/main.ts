/** Times a new process that imports the packed package, opens a store, makes one durable put and closes, against lmdb-js. */

import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../tests/support/files.ts'
import type { Bench } from '../harness/bench.ts'
import { joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'

const libraries = ['orbitkv', 'lmdb']

export const start: Bench = {
  name: 'start',
  question: 'How long does a short program with an embedded store take?',
  parts: ['start'],
  keysMin: 1,
  async run({ quick, rounds = quick ? 5 : 21 }) {
    const { path } = temporaryFolder('orbit-start-')
    install(path)
    const samples = new Samples()
    const settings = { plain: {}, 'with a compile cache': { NODE_COMPILE_CACHE: join(path, 'compiled') } }
    for (let round = 0; round < rounds; round++) {
      for (const [name, env] of Object.entries(settings)) {
        for (const library of libraries) {
          rmSync(join(path, 'data'), { recursive: true, force: true })
          const startedMs = performance.now()
          execFileSync(process.execPath, [`${library}.mjs`], { cwd: path, env })
          samples.add(`${library} ${name}`, performance.now() - startedMs)
        }
      }
    }
    const plan = { part: 'start', unit: 'ms', lessIsBetter: true, other: 'lmdb', target: 0.67 }
    const comparisons = Object.keys(settings).map((name) =>
      samples.compare({ ...plan, name, ours: `orbitkv ${name}`, theirs: `lmdb ${name}` }),
    )
    return joinFindings([{ comparisons }])
  },
}

function install(path: string): void {
  const packed = execFileSync('npm', ['pack', '--json', '--pack-destination', path], { cwd: root, encoding: 'utf8' })
  const destination = join(path, 'node_modules/orbitkv')
  mkdirSync(destination, { recursive: true })
  execFileSync('tar', ['xzf', join(path, JSON.parse(packed)[0].filename), '-C', destination, '--strip-components', '1'])
  symlinkSync(join(root, 'node_modules/lmdb'), join(path, 'node_modules/lmdb'))
  const program = "const store = await open('data'); await store.put('a', 'b'); await store.close()"
  for (const library of libraries)
    writeFileSync(join(path, `${library}.mjs`), `import { open } from '${library}'; ${program}`)
}
