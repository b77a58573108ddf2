/** Names the caller of a change in the audit log. */
import type { RequestHeader } from '../../gen/braid/admin/v1/admin.ts';

export const actorOf = (header: RequestHeader | undefined): string =>
  header === undefined || header.actor === '' ? 'an administrator' : header.actor;
