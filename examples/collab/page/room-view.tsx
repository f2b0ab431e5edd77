/** One room: its connection, its members and its document. */

import { type Actors, type OrbitKeyspace, publicErrorOf } from 'orbitkv/client'
import { useActor, useWatch } from 'orbitkv/react'
import { useState } from 'react'
import * as Y from 'yjs'
import type { Room } from '../server/room.ts'
import { Editor } from './editor.tsx'

export function RoomView({ actors, users, id }: { actors: Actors; users: OrbitKeyspace<string>; id: string }) {
  const [shared] = useState(() => new Y.Doc())
  const [members, setMembers] = useState<string[]>()
  const [names, setNames] = useState<string[]>([])
  const [failure, setFailure] = useState<unknown>()
  const { actor, status, error } = useActor<typeof Room>(actors, 'room', id, {
    async onOpen(room) {
      const { members, document } = await room.load()
      Y.applyUpdate(shared, document)
      setMembers(members)
    },
    onEvent: (event) => (event.name === 'edited' ? Y.applyUpdate(shared, event.data) : setMembers(event.data)),
  })
  const addName = ({ key }: { key: string }) => setNames((known) => [...new Set([...known, key])])
  useWatch(
    users,
    {},
    {
      async onOpen() {
        for await (const user of users.range()) addName(user)
      },
      onChange: addName,
    },
  )
  const problem = status === 'closed' ? error : failure
  return (
    <>
      <h1>{id}</h1>
      <p role="status">{status}</p>
      <p role="alert">{problem ? (publicErrorOf(problem)?.message ?? String(problem)) : ''}</p>
      {actor && members && status !== 'closed' && (
        <>
          <Editor text={shared.getText()} onUpdate={(update) => actor.edit(update).catch(setFailure)} />
          <ul aria-label="Members">
            {[...new Set([...members, ...names])].map((name) => (
              <li key={name}>
                <label>
                  <input
                    type="checkbox"
                    checked={members.includes(name)}
                    onChange={({ target }) => actor[target.checked ? 'invite' : 'remove'](name).catch(setFailure)}
                  />
                  {name}
                </label>
              </li>
            ))}
          </ul>
        </>
      )}
    </>
  )
}
