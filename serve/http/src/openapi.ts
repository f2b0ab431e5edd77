/** The OpenAPI 3.1 document, generated from the schemas that validate the requests. */

import { type JsonSchema, toJsonSchema } from '@valibot/to-json-schema'
import * as v from 'valibot'
import * as fields from './fields.ts'
import { type Route, rawBody } from './route.ts'

const binaryContent = { 'application/octet-stream': {} }
const eventContent = { 'text/event-stream': {} }

export function openApiDocument(routes: readonly Route[], version: string): object {
  const paths: Record<string, object> = {}
  for (const route of routes) {
    const path = route.path.replace('+}', '}')
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: operationOf(route) }
  }
  return {
    openapi: '3.1.0',
    info: { title: 'OrbitKV', version },
    security: [{ basic: [] }, { bearer: [] }, {}],
    paths,
    components: {
      securitySchemes: { basic: { type: 'http', scheme: 'basic' }, bearer: { type: 'http', scheme: 'bearer' } },
      responses: { Error: { description: 'A coded error', content: jsonContent(v.object({ error: fields.error })) } },
    },
  }
}

function operationOf(route: Route): object {
  const { name, summary, isPublic, body, reply, responses } = route
  const content = typeof reply === 'string' ? { bytes: binaryContent, events: eventContent }[reply] : jsonContent(reply)
  return {
    operationId: name,
    summary,
    ...(isPublic === true && { security: [] }),
    parameters: parametersOf(route),
    requestBody: body && { required: true, content: body === rawBody ? binaryContent : jsonContent(body) },
    responses: {
      200: { description: 'Success', content },
      ...responses,
      default: { $ref: '#/components/responses/Error' },
    },
  }
}

function parametersOf({ path, query, headers = {} }: Route): object[] {
  const text = { type: 'string' }
  const { properties = {}, required = [] } = query === undefined ? {} : schemaOf(query)
  return [
    ...Array.from(path.matchAll(/\{(\w+)/g), ([, name]) => ({ name, in: 'path', required: true, schema: text })),
    ...Object.entries(properties).map(([name, schema]) => ({
      name,
      in: 'query',
      required: required.includes(name),
      // In a URL, bytes are percent-encoded text.
      schema: typeof schema === 'object' && schema.type === 'string' ? schema : text,
    })),
    ...Object.entries(headers).map(([name, description]) => ({ name, in: 'header', description, schema: text })),
  ]
}

function jsonContent(schema: v.GenericSchema): object {
  return { 'application/json': { schema: schemaOf(schema) } }
}

function schemaOf(schema: v.GenericSchema): JsonSchema {
  const { $schema: _, ...rest } = toJsonSchema(schema, {
    target: 'draft-2020-12',
    typeMode: 'input',
    ignoreActions: ['check'],
  })
  return rest
}
