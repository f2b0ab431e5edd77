// @ts-check
/**
 * Lets test files of one package share a process. Loading and optimizing the same code again for each file takes nearly
 * half of the CPU time of a short one.
 *
 * A group is a generated program in which each file is a suite, so a file's hooks apply only to its own tests. The files
 * run one after another.
 */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { dividedTests } from './tiers.mjs'
import { root } from './toolchain.mjs'

/** Larger groups save little more, and leave cores idle at the end of a run. */
const groupFilesMax = 16

/** A file whose text matches one of these gets its own process. */
const needsOwnProcess = [
  // It measures or changes its process.
  /\bprocess\.(?!env\.\w+\b(?! = )|execPath|platform|versions)\w|\(process,|node:(v8|module)|\/proc\/|[^.]\bmock\./,
  // `require` cannot load a module that awaits: an unindented statement has `await` with no `async` before it.
  /^(?=\w)((?!\basync\b|\n\w|\/[/*])[\s\S])*\bawait\s/m,
  /\bown process\b/,
]

/**
 * Divides files into groups, in order. The tests in tests/ stay alone, because their children live until they exit.
 * The simulated lives have no children.
 * @param {readonly string[]} files
 * @returns {string[][]}
 */
export function groupTests(files) {
  /** @type {string[][]} */
  const groups = []
  /** @type {Map<string, string[]>} the newest group of each package */
  const newest = new Map()
  for (const path of files) {
    const text = readFileSync(join(root, path), 'utf8')
    const isAlone = /^tests\/(?!life\/)/.test(path) || needsOwnProcess.some((pattern) => pattern.test(text))
    const key = isAlone ? path : `${packageOf(path)} ${dividedTests.includes(path)}`
    const group = newest.get(key)
    if (group !== undefined && group.length < groupFilesMax) group.push(path)
    else {
      groups.push([path])
      newest.set(key, groups[groups.length - 1])
    }
  }
  return groups
}

/**
 * Writes the program of a group.
 * @param {readonly string[]} group
 * @param {string} path
 */
export function writeGroup(group, path) {
  const lines = [
    "import { createRequire } from 'node:module'",
    "import { describe } from 'node:test'",
    `import ${JSON.stringify(new URL('free-hooks.mjs', import.meta.url))}`,
    `import { divideVariants, importSuites } from ${JSON.stringify(new URL('variants.mjs', import.meta.url))}`,
    dividedTests.includes(group[0]) ? 'divideVariants()' : '',
    `process.env.TEST_PACKAGE = ${JSON.stringify(`${pathToFileURL(join(root, packageOf(group[0])))}/`)}`,
    `const load = createRequire(${JSON.stringify(join(root, 'package.json'))})`,
    // The tests of a file join its suite only if the file is loaded synchronously, which the lives' support files prevent.
    group[0].startsWith('tests/life/')
      ? `await importSuites(${JSON.stringify(group)})`
      : `for (const file of ${JSON.stringify(group)}) describe(file, () => void load(\`./\${file}\`))`,
  ]
  writeFileSync(path, lines.join('\n'))
}

/** @param {string} path */
function packageOf(path) {
  return path.split('/', 2).join('/')
}
