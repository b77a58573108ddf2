/**
 * The role that each method needs. A store's unary and batched calls have theirs in its table of calls. A method that is listed in
 * neither place needs `admin`.
 */
import type { CallerRole, ServiceTable } from '../env/net.ts';

/** What a certificate can be given; each includes those before it. */
export const ROLES = ['read', 'write', 'admin'] as const;
export type Role = (typeof ROLES)[number];

/** Names of methods, separated by white space. */
const OPEN_METHODS: Readonly<Record<string, { readonly read: string; readonly write?: string }>> = {
  'grpc.health.v1.Health': { read: 'Check Watch' },
  'tikvpb.Tikv': { read: 'BatchCommands' },
  // A snapshot only reads, but it holds the safe point back while it is open.
  'pdpb.PD': {
    read: `GetClusterInfo GetMembers Tso GetMinTS IsBootstrapped GetStore GetAllStores GetRegion GetPrevRegion
      GetRegionByID QueryRegion ScanRegions BatchScanRegions GetClusterConfig GetOperator GetGCSafePoint
      UpdateServiceGCSafePoint GetGCState SetGCBarrier DeleteGCBarrier`,
  },
  'keyspacepb.Keyspace': { read: 'LoadKeyspace' },
  'etcdserverpb.KV': { read: 'Range' },
  'etcdserverpb.Cluster': { read: 'MemberList' },
  'meta_storagepb.MetaStorage': { read: 'Get Watch' },
  'braid.data.v1.Data': { read: 'Scan' },
  'braid.changes.v1.Changes': { read: 'ReadMany' },
  // A task moves positions that others rely on.
  'braid.groups.v1.TaskGroups': {
    read: 'List Read ReadCheckpoints',
    write: 'Open Join Heartbeat Leave Report Append Truncate WriteCheckpoints',
  },
  'braid.process.v1.Process': { read: 'GetSettings GetLoad GetCallers GetMerge' },
  'braid.admin.v1.Admin': {
    read: `GetStatus ListStores GetStore ListRegions GetRegion GetReload ListOperators GetOperator FinishedOperators ExplainMerge
      Explain ListSwitches ListSchedulers ListMembers ListEvents ListAudit ListDocuments WatchDocuments ListRules ListKeptRanges
      ListPartitions GetTransactions`,
    write: 'PinStream ReportArchive TakeBarrier AuditRestore',
  },
};

const NEEDED: ReadonlyMap<string, Role> = new Map(
  Object.entries(OPEN_METHODS).flatMap(([service, byRole]) =>
    Object.entries(byRole).flatMap(([role, names]) =>
      names.split(/\s+/).map((name) => [`/${service}/${name}`, role as Role] as const),
    ),
  ),
);

/**
 * What users may call of the methods above: what a client needs to find its keys and to run transactions. The streams of a store check
 * the keys of each request. PD limits task groups, streams and pins to those of the user (`server/pd/group-rights.ts`).
 */
const USER_METHODS: ReadonlySet<string> = new Set(
  Object.entries({
    'grpc.health.v1.Health': 'Check Watch',
    'tikvpb.Tikv': 'BatchCommands',
    'pdpb.PD': `GetClusterInfo GetMembers Tso GetMinTS IsBootstrapped GetStore GetAllStores GetRegion GetPrevRegion GetRegionByID
      QueryRegion ScanRegions BatchScanRegions GetGCSafePoint UpdateServiceGCSafePoint GetGCState SetGCBarrier DeleteGCBarrier`,
    'keyspacepb.Keyspace': 'LoadKeyspace',
    'etcdserverpb.KV': 'Range',
    'etcdserverpb.Cluster': 'MemberList',
    'meta_storagepb.MetaStorage': 'Get Watch',
    'braid.data.v1.Data': 'Scan',
    'braid.changes.v1.Changes': 'ReadMany',
    'braid.groups.v1.TaskGroups':
      'List Read ReadCheckpoints Open Join Heartbeat Leave Report Append Truncate WriteCheckpoints',
    'braid.admin.v1.Admin': 'ListDocuments PinStream GetTransactions AuditRestore',
  }).flatMap(([service, names]) => names.split(/\s+/).map((name) => `/${service}/${name}`)),
);

/** @param path such as `/pdpb.PD/GetRegion` */
export const roleNeededFor = (path: string, own?: ServiceTable['roles']): Role =>
  own?.get(path) ?? NEEDED.get(path) ?? 'admin';

export const allows = (role: CallerRole, needed: Role): boolean =>
  role !== 'none' && role !== 'user' && ROLES.indexOf(role) >= ROLES.indexOf(needed);

/** Replies in the batch stream have no status, so clients know a denial by these words. */
export const DENIED = 'permission denied: ';

/** What a caller is told who may not do `what`; undefined if it may. */
export function denialOf(role: CallerRole, needed: Role, what: string, user: string = ''): string | undefined {
  if (allows(role, needed)) {
    return undefined;
  }
  if (role === 'user') {
    return `${DENIED}${what} needs the role ${needed}, and the user ${user} has only rights to keys`;
  }
  const has = role === 'none' ? `a role that is none of ${ROLES.join(', ')}` : `the role ${role}`;
  return `${DENIED}${what} needs the role ${needed}, and the certificate has ${has}`;
}

export const nameOfMethod = (path: string): string => path.substring(path.lastIndexOf('/') + 1);

export function denialOfMethod(
  role: CallerRole,
  path: string,
  own?: ServiceTable['roles'],
  user?: string,
): string | undefined {
  const isForUsers = USER_METHODS.has(path) || (own?.get(path) ?? 'admin') !== 'admin';
  return role === 'user' && isForUsers ? undefined : denialOf(role, roleNeededFor(path, own), nameOfMethod(path), user);
}

export const isDenial = (message: string): boolean => message.startsWith(DENIED);
