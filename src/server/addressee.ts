/**
 * How a call between processes names its receiver. The name carries the feature level of the cluster, so a
 * program that does not know the level does not recognise itself and refuses the call, instead of stopping at something
 * in it that it cannot read.
 */
import { FEATURE_LEVEL, FIRST_FEATURE_LEVEL } from '../meta/feature-level.ts';

/** @param featureLevel in use, as the caller knows */
export const addressee = (id: number, featureLevel: number): string => `${id}+${featureLevel}`;

/** Whether a call that names its receiver so is for the process with this id, and understandable to it. */
export function isAddressee(name: string | undefined, id: number): boolean {
  const [own, level = FIRST_FEATURE_LEVEL] = (name ?? '').split('+');
  return own === String(id) && Number(level) <= FEATURE_LEVEL;
}

export const formatAddressee = (name: string | undefined): string =>
  (name ?? '?').replace(/\+(\d+)$/, ' (feature level $1)');
