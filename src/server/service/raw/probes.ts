/** The calls with which TiKV's clients test a store and its connection. */
import type { Handler } from '../call.ts';

/** Nothing here measures slowness, so a store always reports this score. */
const HEALTHY = 1;
/** Like TiKV, a store skips a shorter delay. */
const DELAY_MS_MIN = 10;
const DELAY_MS_MAX = 60_000;

export const tellHealth: Handler<'GetHealthFeedback'> = ({ access, nextFeedback }, _request, _call, respond) =>
  respond({ healthFeedback: { storeId: access.storeId, feedbackSeqNo: nextFeedback(), slowScore: HEALTHY } });

export const echo: Handler<'Empty'> = ({ clock }, { testId, delayTime }, _call, respond) => {
  if (delayTime < DELAY_MS_MIN) {
    respond({ testId });
  } else {
    clock.setTimer(Math.min(delayTime, DELAY_MS_MAX), () => respond({ testId }), 'empty-command');
  }
};
