/** Reads and writes the files of `orbit plan`: plans, presets, node kinds and benchmark results. */

import { existsSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type InputFault, type NodeKind, readKinds, type Source } from '@orbitkv/planner'
import { cliErrors } from '../errors.ts'
import { readDocument } from './document.ts'

type Table = Readonly<Record<string, unknown>>

/** Reads a plan file: JSON if its name ends in .json, otherwise TOML. */
export function readPlanFile(path: string, folder: string): Source {
  return { origin: path, table: readTable(path, folder) }
}

export function readPreset(name: string): Source {
  const file = fileURLToPath(import.meta.resolve(`@orbitkv/planner/presets/${name}.toml`))
  return { origin: `preset ${name}`, table: readTable(file, '') }
}

/** The built-in node kinds, overridden by those in the user's file. */
export function readKindFiles(
  own: string | undefined,
  folder: string,
): { readonly kinds: readonly NodeKind[]; readonly faults: readonly InputFault[] } {
  const shipped = fileURLToPath(import.meta.resolve('@orbitkv/planner/node-kinds.toml'))
  const standard = readKinds(readTable(shipped, ''), 'node-kinds.toml')
  if (own === undefined) return standard
  const { kinds, faults } = readKinds(readTable(own, folder), own)
  const names = new Set(kinds.map(({ name }) => name))
  return { kinds: [...standard.kinds.filter(({ name }) => !names.has(name)), ...kinds], faults }
}

export function readJsonFile(path: string, folder: string): unknown {
  return readValue(path, folder, 'JSON')
}

/** Throws `cli.plan_exists` if the file exists. `orbit plan init` checks this before it asks any questions. */
export function mustBeNew(path: string, folder: string): void {
  if (existsSync(resolve(folder, path))) throw cliErrors.plan_exists({ file: path })
}

/** Writes a file. An existing one is overwritten only with `force`. */
export function writeNewFile(path: string, folder: string, text: string, force: boolean): void {
  try {
    writeFileSync(resolve(folder, path), text, { flag: force ? 'w' : 'wx' })
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code === 'EEXIST') throw cliErrors.plan_exists({ file: path }, error)
    throw cliErrors.file_failed({ file: path, reason: code ?? message }, error)
  }
}

function readTable(path: string, folder: string): Table {
  const table = readValue(path, folder, path.toLowerCase().endsWith('.json') ? 'JSON' : 'TOML')
  if (typeof table === 'object' && table !== null && !Array.isArray(table)) return table as Table
  throw cliErrors.plan_syntax({ file: path, language: 'a table', problem: 'expected a JSON object' })
}

function readValue(path: string, folder: string, language: 'TOML' | 'JSON'): unknown {
  return readDocument(resolve(folder, path), language, {
    unreadable: (reason, cause) => cliErrors.file_missing({ file: path, reason }, cause),
    syntax: ({ problem, line, column }, cause) =>
      cliErrors.plan_syntax(
        { file: line === undefined ? path : `${path}:${line}:${column}`, language, problem },
        cause,
      ),
  }).value
}
