/**
 * Finds the certificates that a change of users and revocations must leave working. The servers are asked, because their open
 * connections may still show the certificates from before a renewal.
 */
import type { Net, ServerCall } from '../../env/net.ts';
import type { CertificateInUse } from '../../pd/documents/user-certificates.ts';
import { processMethods } from '../../rpc/services/process.ts';
import { callOnce } from './call-once.ts';
import type { ServiceContext } from './context.ts';

/** A revocation is urgent, so a server that needs longer does not count as running. */
const ANSWER_MS = 1_500;

async function ask(net: Net, holder: string, address: string): Promise<CertificateInUse[]> {
  try {
    const { certificate, isRoleMissing } = await callOnce(net, address, processMethods.getSettings, {}, ANSWER_MS);
    return certificate === undefined ? [] : [{ holder, certificate, isRoleMissing }];
  } catch {
    return [];
  }
}

export async function protectedCertificates(context: ServiceContext, call: ServerCall): Promise<CertificateInUse[]> {
  const { env, placement } = context.node;
  const { group } = context.member;
  const own = env.net.identity?.();
  if (own === undefined) {
    return [];
  }
  const members = group.membership.members.map(({ id, name, address }) =>
    id === group.id
      ? [{ holder: `PD member ${name}`, certificate: own, isRoleMissing: own.isRoleMissing }]
      : ask(env.net, `PD member ${name}`, address),
  );
  const stores = placement.cluster
    .stores()
    .filter(({ record }) => record.store.state !== 'tombstone' && !record.physicallyDestroyed)
    .map(({ record: { store } }) => ask(env.net, `store ${store.id}`, store.address));
  return (await context.waitFor(call, Promise.all([...members, ...stores]))).flat();
}
