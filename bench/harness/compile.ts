/** Builds the benchmarks' C and C++ programs on first use. */

import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

export interface Program {
  readonly path: string
  /** The first is compiled. The others are headers that it includes. */
  readonly sources: readonly [string, ...string[]]
  readonly compiler: 'gcc' | 'g++'
  readonly flags: readonly string[]
  /** The Debian packages needed to build it. */
  readonly debian: string
}

/** Builds a program if it is missing or older than its sources. Returns its path, or why the build failed. */
export function compile(program: Program): { readonly path: string } | { readonly missing: string } {
  const { path, sources, compiler, flags, debian } = program
  const isBuilt = existsSync(path) && sources.every((file) => statSync(file).mtimeMs < statSync(path).mtimeMs)
  if (isBuilt) return { path }
  mkdirSync(dirname(path), { recursive: true })
  try {
    const args = ['-O3', '-march=native', sources[0], ...flags, '-o', path]
    execFileSync(compiler, args, { stdio: ['ignore', 'inherit', 'inherit'] })
    return { path }
  } catch (error) {
    const problem = (error as Error).message
    return { missing: `${compiler} failed to build ${sources[0]}: ${problem} (Debian: apt-get install ${debian})` }
  }
}
