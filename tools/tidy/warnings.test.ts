/**
 * Tidy rule: docs/warnings.md has an entry for each warning that the source gives, and none for a warning that is gone.
 * A log line is found only if its text stands in the call. For one that is built elsewhere, the rule only checks the entry's quote.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileNamed, isTest, layerOf, repositoryFiles, type SourceFile, withoutComments } from './repository.ts'

const pagePath = 'docs/warnings.md'
const codePatterns = [/(?<!#)\bwarn(?:Once|OfRecheck)\((?:\w+,)?\s*'([\w.]+)'/g, /emitWarning\(.*\{\s*code: '(\w+)'/g]
const textPattern = /(?:\(\s*'warn',|'warn' : '\w+',|#warnOnce\(|emitWarning\((?!.*\{\n))\s*('.+?'|".+?"|`.+?`)/g

function captures(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), (match) => match[1])
}

function checkWarnings(files: readonly SourceFile[]): string[] {
  const page = files.find(({ path }) => path === pagePath)!.text
  const source = files
    .filter(({ path }) => layerOf(path) && path.endsWith('.ts') && !isTest(path))
    .map(({ text }) => withoutComments(text))
    .join('\n')

  const codes = codePatterns.flatMap((pattern) => captures(source, pattern))
  const kinds = captures(/const warningKinds = \[[^\]]+/.exec(source)![0], /'(.+?)'/g)
  const texts = captures(source, textPattern)
  const headings = captures(page, /^### (\w+[._]\w+)$/gm)
  const quotes = captures(page, /^\| (`.+?`) \|/gm).flatMap((cell) => captures(cell, /`(.+?)`/g))
  const phrases = quotes.filter((quote) => quote.includes(' '))

  const missing = [
    ...codes.filter((code) => !headings.includes(code)),
    ...kinds.filter((kind) => !quotes.includes(kind)),
    ...texts.filter((text) => !phrases.some((phrase) => text.includes(phrase))),
  ]
  const gone = [
    ...headings.filter((heading) => !codes.includes(heading)),
    ...quotes.filter((quote) => !source.includes(quote)),
  ]
  return [...missing.map((one) => `${pagePath}: add ${one}`), ...gone.map((one) => `${pagePath}: remove ${one}`)]
}

test('docs/warnings.md lists the warnings of the source', () => {
  assert.deepEqual(checkWarnings(repositoryFiles()), [])
})

test('canary: warnings without an entry, and entries without a warning, are found', () => {
  const source = `
    const warningKinds = ['users', 'new-kind']
    warnOnce('ORBIT_KEPT', text)
    warnOnce('ORBIT_NEW', text)
    logger.log('warn', 'the disk is slow; replace it')
    report('warn', 'new users arrived', {})`
  const page = '### ORBIT_KEPT\n### ORBIT_OLD\n| `users` | |\n| `disk is slow`, `an old line` | |\n'
  const problems = checkWarnings([fileNamed('apps/a/src/a.ts', source), fileNamed(pagePath, page)])
  assert.deepEqual(
    problems.map((problem) => problem.replace(`${pagePath}: `, '')),
    ['add ORBIT_NEW', 'add new-kind', "add 'new users arrived'", 'remove ORBIT_OLD', 'remove an old line'],
  )
})
