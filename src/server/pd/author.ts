/** Names the caller of a change in the audit log. The caller chooses the actor, but not the name in its certificate. */
import type { ServerCall } from '../../env/net.ts';
import type { RequestHeader } from '../../gen/braid/admin/v1/admin.ts';
import type { Author } from '../../pd/cluster/events.ts';

export const authorOf = (header: RequestHeader | undefined, { caller }: ServerCall): Author => ({
  actor: header === undefined || header.actor === '' ? 'an administrator' : header.actor,
  reason: header?.reason ?? '',
  ...(caller !== undefined && { certificate: caller.name }),
});
