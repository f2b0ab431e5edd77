/** The mapping of records to keys and values, and the errors for records that cannot be mapped. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCode } from '@orbitkv/base'
import { Destinations } from '../keyspaces/destinations.ts'
import { csvMapping, jsonMapping, type Mapped, type MappingFlags } from './mapping.ts'

const context = { file: 'f.csv', destinations: await Destinations.open({}, async () => []), unused: new Set<string>() }
const none: MappingFlags = { key: undefined, keyTemplate: undefined, separator: ':', value: undefined }
const columns = ['id', 'name', 'a"b']

/** Formats an entry as `key = value`, with any expiry, or an unmapped record as its error. */
function shown(result: Mapped): string {
  if ('fault' in result) return `${result.field}: ${result.fault}`
  assert.ok('key' in result)
  const expiry = result.expiresAt === 0 ? '' : ` until ${result.expiresAt}`
  return `${Buffer.from(result.key).toString('latin1')} = ${Buffer.from(result.value).toString('latin1')}${expiry}`
}

const csv = (flags: Partial<MappingFlags>, record: string[], number = 1, header = columns) =>
  shown(csvMapping(header, { ...none, ...flags }, context).map(record, number))
const json = (flags: Partial<MappingFlags>, text: string, number = 1) =>
  shown(jsonMapping({ ...none, ...flags }, context)({ fields: JSON.parse(text), text }, number))

test('a row becomes a JSON object in column order, keyed by the --key columns', () => {
  assert.equal(csv({ key: 'id' }, ['7', 'Ada', 'x']), '7 = {"id":"7","name":"Ada","a\\"b":"x"}')
  assert.equal(
    csv({ key: 'name,id', separator: '/' }, ['7', 'Ada', 'x'], 1),
    'Ada/7 = {"id":"7","name":"Ada","a\\"b":"x"}',
  )
  assert.equal(csv({ key: '2', value: '1' }, ['a', 'b'], 1, ['1', '2']), 'b = a')
  assert.equal(
    csv({ key: '2' }, ['a', 'b'], 1, ['2', '1']),
    'a = {"2":"a","1":"b"}',
    'columns named like numbers keep their order',
  )
  assert.equal(csv({ key: '__proto__' }, ['a'], 1, ['__proto__']), 'a = {"__proto__":"a"}')
})

test('{row} is the ten-digit record number, in column lists and templates', () => {
  assert.equal(csv({ key: 'id,{row}', value: 'name' }, ['7', 'Ada', ''], 42), '7:0000000042 = Ada')
  assert.equal(csv({ keyTemplate: 'o:{id}/{row}{{}}', value: 'name' }, ['7', 'Ada', ''], 42), 'o:7/0000000042{} = Ada')
  assert.equal(json({ keyTemplate: '{row}' }, '{"row":1}', 3), '0000000003 = {"row":1}')
})

test('invalid templates and columns are rejected', () => {
  const refuses = (code: string, flags: Partial<MappingFlags>) =>
    assert.throws(
      () => csv(flags, ['7', 'Ada', '']),
      (error) => hasCode(error, code),
      JSON.stringify(flags),
    )
  refuses('cli.flag_invalid', { keyTemplate: 'no column' })
  refuses('cli.flag_invalid', { keyTemplate: '{id' })
  refuses('cli.flag_invalid', { keyTemplate: '{id}}' })
  refuses('cli.no_key_column', { keyTemplate: '{nobody}' })
  refuses('cli.no_key_column', { key: 'nobody' })
  refuses('cli.no_key_column', { key: 'id', value: 'nobody' })
  refuses('cli.flags_conflict', { key: 'id', keyTemplate: '{id}' })
  refuses('cli.key_needed', {})
})

test('a row with too few or too many fields is reported with both counts', () => {
  assert.equal(csv({ key: 'id' }, ['7', 'Ada']), '1: has 2 fields, the header has 3')
  assert.equal(csv({ key: 'id' }, ['7', 'Ada', 'x', 'y']), '2: has 4 fields, the header has 3')
})

test('exported CSV is read with text, base64 and expiry, and columns in any order', () => {
  const header = ['value', 'key', 'encoding', 'expires_at']
  assert.equal(csv({}, ['v', 'k', 'utf8', ''], 1, header), 'k = v')
  assert.equal(csv({}, ['/w==', 'aw==', 'base64', '1700000000000'], 1, header), 'k = \xff until 1700000000000')
  assert.equal(csv({}, ['v', 'k'], 1, ['value', 'key']), 'k = v')
  assert.equal(csv({}, ['v', 'k!', 'base64', ''], 1, header), '1: key is not base64')
  assert.equal(csv({}, ['v', 'aw==', 'base64', ''], 1, header), '0: value is not base64')
  assert.match(csv({}, ['v', 'k', 'rot13', ''], 1, header), /^2: encoding is "rot13"/)
  assert.match(csv({}, ['v', 'k', '', 'soon'], 1, header), /^3: expires_at is not a time/)
  assert.match(csv({}, ['v', 'k', '', '1700000000'], 1, header), /looks like seconds/)
  assert.match(csv({}, ['v', 'k', '', '4.10244E+12'], 1, header), /may have rounded/)
})

test('exported NDJSON is read, and records with fields that would be lost are rejected', () => {
  assert.equal(
    json({}, '{"key":"k","value":{"base64":"/w=="},"expires_at":1700000000000}'),
    'k = \xff until 1700000000000',
  )
  assert.match(json({}, '{"key":"k"}'), /has no "key" and "value"/)
  assert.match(json({}, '{"key":1,"value":"v"}'), /"key" must be a string/)
  assert.match(json({}, '{"key":"k","value":{"base64":"/w="}}'), /"value" is not base64/)
  assert.match(json({}, '{"key":"k","value":{"base64":"/w==","more":1}}'), /"value" must be a string/)
  assert.match(json({}, '{"key":"k","value":"\\ud800"}'), /an unpaired surrogate/)
  assert.match(json({}, '{"key":"k","value":"v","color":"red"}'), /has "color" besides/)
  assert.match(json({}, '{"key":"k","value":"v","expires_at":-1}'), /expires_at is not a time/)
})

test('other objects are stored as their original line, and numbers keep their digits', () => {
  assert.equal(json({ key: 'id' }, '{"id":12, "x":1.50}'), '12 = {"id":12, "x":1.50}')
  assert.equal(json({ key: 'id,b' }, '{"id":"x","b":true}'), 'x:true = {"id":"x","b":true}')
  assert.equal(json({ key: 'id', value: 'v' }, '{"id":"x","v":"text"}'), 'x = text')
  const tricky = '{"x":{"id":1},"y":"\\"id\\":2\\\\","id":3, "\\u0069d" : 12345678901234567890 ,"v":[1.0, {"a":"]"}]}'
  assert.equal(json({ key: 'id', value: 'v' }, tricky), '12345678901234567890 = [1.0, {"a":"]"}]')
  assert.equal(json({ key: 'id', value: 'id' }, '{"ID":7.0}'), '7 = 7.0')
  assert.match(json({ key: 'id' }, '{"id":{}}'), /must be a string or a number/)
  assert.match(json({ key: 'toString' }, '{"id":1}'), /is missing/)
})

test('spaces around a key of a CSV file are trimmed and an empty key is refused, except in an export', () => {
  const flags = { key: 'id', value: 'name' }
  assert.equal(csv(flags, [' 7\t', ' Ada ', '']), '7 =  Ada ')
  assert.equal(csv({ keyTemplate: 'user:{name}' }, ['7', ' ', '']), '1: has an empty key')
  assert.equal(csv({ key: 'id,name', value: 'id' }, ['7', '', '']), '7: = 7')
  assert.equal(json(flags, '{"id":" 7 ","name":"Ada"}'), ' 7  = Ada')
  assert.equal(json(flags, '{"id":"","name":"Ada"}'), '0: has an empty key')
  assert.equal(csv({}, [' a ', '1'], 1, ['key', 'value']), 'a = 1')
  assert.equal(csv({}, [' a ', '1', 'utf8'], 1, ['key', 'value', 'encoding']), ' a  = 1')
  assert.equal(json({}, '{"key":" a ","value":"1"}'), ' a  = 1')
})
