/** The RPCs of the Auth service, with the rights that each needs. */

import { GrpcError, type Peer, status } from '@orbitkv/grpc'
import type { RandomUint32 } from '@orbitkv/runtime'
import type { RequestOf } from '../wire/methods.ts'
import type { Accounts, Credentials } from './accounts.ts'
import type { Authenticator } from './authenticator.ts'
import { credentialsFor, noPassword } from './passwords.ts'
import type { Rights } from './rights.ts'

export function adminOnly<Request, Result>(run: (request: Request) => Result) {
  return (request: Request, rights: Rights): Result => {
    rights.assertAdmin()
    return run(request)
  }
}

export function authOperations(
  accounts: Accounts,
  authenticator: Authenticator,
  random: RandomUint32,
  signal: AbortSignal,
) {
  async function hashed({ password, hashedPassword }: RequestOf<'userChangePassword'>): Promise<Credentials> {
    // Reject `hashedPassword`, because ignoring it would set an empty password.
    if (hashedPassword !== '')
      throw new GrpcError(status.unimplemented, 'hashedPassword is not supported; send password')
    const credentials = await credentialsFor(password, random)
    signal.throwIfAborted()
    return credentials
  }

  return {
    async authenticate(request: RequestOf<'authenticate'> & { peer: Peer }) {
      return { token: await authenticator.login(request, request.peer) }
    },
    authEnable: adminOnly(() => accounts.setEnabled(true)),
    authDisable: adminOnly(() => accounts.setEnabled(false)),
    authStatus: () => ({ enabled: authenticator.isRequired, authRevision: accounts.revision }),

    userAdd: adminOnly(async (request: RequestOf<'userAdd'>) => {
      accounts.addUser(request.name, request.options?.no_password ? { password: noPassword } : await hashed(request))
    }),
    userChangePassword: adminOnly(async (request: RequestOf<'userChangePassword'>) => {
      accounts.changePassword(request.name, await hashed(request))
    }),
    userGet({ name }: RequestOf<'userGet'>, rights: Rights) {
      if (name !== rights.name) rights.assertAdmin()
      return { roles: accounts.rolesOf(name) }
    },
    userList: adminOnly(() => ({ users: accounts.userNames })),
    userDelete: adminOnly(({ name }: RequestOf<'userDelete'>) => accounts.deleteUser(name)),
    userGrantRole: adminOnly(({ user, role }: RequestOf<'userGrantRole'>) => accounts.grantRole(user, role)),
    userRevokeRole: adminOnly(({ name, role }: RequestOf<'userRevokeRole'>) => accounts.revokeRole(name, role)),

    roleAdd: adminOnly(({ name }: RequestOf<'roleAdd'>) => accounts.addRole(name)),
    roleGet({ role }: RequestOf<'roleGet'>, rights: Rights) {
      if (!rights.isAdmin && !accounts.rolesOf(rights.name).includes(role)) rights.assertAdmin()
      return { perm: accounts.permissionsOf(role) }
    },
    roleList: adminOnly(() => ({ roles: accounts.roleNames })),
    roleDelete: adminOnly(({ role }: RequestOf<'roleDelete'>) => accounts.deleteRole(role)),
    roleGrantPermission: adminOnly((request: RequestOf<'roleGrantPermission'>) => accounts.grantPermission(request)),
    roleRevokePermission: adminOnly((request: RequestOf<'roleRevokePermission'>) => accounts.revokePermission(request)),
  }
}
