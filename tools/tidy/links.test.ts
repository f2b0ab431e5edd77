/** Tidy rule: the target of every relative link in a Markdown file exists, and so does the heading of every anchor. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkLinks } from './links.ts'
import { existsInRepository, fileNamed, repositoryFiles } from './repository.ts'

test('relative links in Markdown resolve', () => {
  assert.deepEqual(checkLinks(repositoryFiles(), existsInRepository), [])
})

test('every code block in Markdown is closed', () => {
  const pages = repositoryFiles().filter(({ path }) => path.endsWith('.md'))
  const unclosed = pages.filter(({ text }) => (text.match(/^ *```/gm) ?? []).length % 2 === 1)
  assert.deepEqual(
    unclosed.map(({ path }) => path),
    [],
  )
})

test('canary: broken links are found', () => {
  const exists = (path: string) => path === 'docs/b.md' || path === 'docs/a.md'
  const target = fileNamed('docs/b.md', '## Two words, and `code`\n')
  const check = (text: string) => checkLinks([fileNamed('docs/a.md', text), target], exists)
  assert.equal(check('[x](c.md)').length, 1)
  assert.equal(check('[x](b.md#three)').length, 1)
  assert.equal(check('[x]: ../c.md').length, 1)
  assert.deepEqual(check('[x](b.md#two-words-and-code) `[y](c.md)` [z](https://a.b/c)\n```\n[x](c.md)\n```\n'), [])
})
