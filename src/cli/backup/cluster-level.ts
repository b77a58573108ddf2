/** What a backup or a restore must know about its cluster, whose status a user may not read. */
import type { AdminClient } from '../../client/admin/admin.ts';
import { PermissionDeniedError } from '../../client/core/errors.ts';
import type { CallOptions } from '../../client/core/options.ts';
import { FIRST_FEATURE_LEVEL, USER_LEVEL } from '../../meta/feature-level.ts';

export async function clusterLevel(
  admin: AdminClient,
  limits: CallOptions,
): Promise<{ readonly featureLevel: number; readonly isUser: boolean }> {
  try {
    return { featureLevel: (await admin.status(limits)).processes?.featureLevel ?? FIRST_FEATURE_LEVEL, isUser: false };
  } catch (error) {
    if (error instanceof PermissionDeniedError) {
      return { featureLevel: USER_LEVEL, isUser: true };
    }
    throw error;
  }
}
