/** Every change goes through one dialog: first the command and its plan, then, for those who may, running it. */
import { type ComponentChildren, createContext, type VNode } from 'preact';
import { useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ACTIONS, type ActionForm, type ActionName, actionWords, commandLine, type Values } from '../../commands.ts';
import type { OperatorRow, Output } from '../../model.ts';
import { LiveContext } from '../live.ts';
import { ask, messageOf, useAnswer } from '../requests.ts';
import { Empty } from './layout.tsx';
import { Printout } from './output.tsx';
import { inOrder } from './words.tsx';

export interface Field {
  readonly name: string;
  readonly label: string;
  /** Without them it is free text, which may stay empty. */
  readonly choices?: readonly number[];
}

interface Wish {
  readonly name: ActionName;
  /** The first says what is changed. */
  readonly values: Values;
  readonly fields?: readonly Field[];
}

export const duration = (ifEmpty = 'until you resume'): Field => ({
  name: 'for',
  label: `Duration, such as 15m (empty: ${ifEmpty})`,
});
const REASON: Field = { name: 'reason', label: 'Reason, for the audit log' };

const WishContext = createContext<(wish: Wish) => void>(() => undefined);

const failure = (text: string): Output => ({ exitCode: 1, tables: [], text });

/** Of an operator that is only planned, the steps say everything; its states and times would mislead. */
function asPlan(output: Output): Output {
  const steps = output.tables.find(({ title }) => title === 'Steps');
  const rows = steps?.rows.map((row) => [row[steps.heads.indexOf('step')] ?? '']);
  return rows === undefined ? output : { ...output, tables: [{ title: '', heads: ['step'], rows }] };
}

/** A command prints its operator as it was at the start. This replaces that table by the operator's current state. */
function withLiveOperator(output: Output, operators: readonly OperatorRow[]): Output {
  if (output.operator === undefined) {
    return output;
  }
  const { id, brief, status, currentStep, trouble } =
    operators.find((one) => one.id === output.operator?.id) ?? output.operator;
  const rows = [[String(id), brief, status, trouble || currentStep]];
  return { ...output, tables: [{ title: '', heads: ['operator', 'what', 'status', 'detail'], rows }] };
}

function Dialog({ wish, onClose }: { readonly wish: Wish; readonly onClose: () => void }): VNode {
  const { name, fields = [] } = wish;
  const form: ActionForm = ACTIONS[name];
  const { visitor, cluster } = useContext(LiveContext);
  const { mayAct = false, pd = '' } = visitor ?? {};
  const dialog = useRef<HTMLDialogElement>(null);
  const [values, setValues] = useState<Values>({
    ...Object.fromEntries(fields.map((field) => [field.name, field.choices?.[0] ?? ''])),
    ...wish.values,
  });
  const [result, setResult] = useState<Output | 'running'>();
  const stage =
    result === undefined ? 'Plan' : result === 'running' ? 'Running' : result.exitCode === 0 ? 'Accepted' : 'Failed';
  const isSent = stage === 'Running' || stage === 'Accepted';
  const hasPlan = mayAct && form.hasPlan === true && !isSent;
  // The plan is asked for repeatedly, because an obstacle can come or go while the dialog is open.
  const answer = useAnswer<Output>(hasPlan ? `plan/${name}` : undefined, { ...values, reason: '', confirmed: '' });
  const plan = answer.error === undefined ? answer.value && asPlan(answer.value) : failure(answer.error);
  useLayoutEffect(() => dialog.current?.showModal(), []);

  const line = commandLine([...(actionWords(form, values) ?? []), '--pd', pd]);
  const toType = form.confirms === undefined || !mayAct ? undefined : String(values[form.confirms]);
  const inputs: Field[] = [
    ...fields,
    REASON,
    ...(toType ? [{ name: 'confirmed', label: `Type ${toType} to confirm` }] : []),
  ];
  const isReady = mayAct && !isSent && values['confirmed'] === toType && (!hasPlan || plan?.exitCode === 0);
  const run = (event: Event): void => {
    event.preventDefault();
    setResult('running');
    ask<Output>(`act/${name}`, values, 'POST').then(setResult, (error) => setResult(failure(messageOf(error))));
  };
  const edit = (event: Event): void => {
    const input = event.target as HTMLInputElement;
    setValues({ ...values, [input.name]: input.value });
    setResult(undefined);
  };
  const output = result === 'running' ? undefined : result ? withLiveOperator(result, cluster?.operators ?? []) : plan;
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="wish">
      <form onSubmit={run} onInput={edit}>
        <h2 id="wish">
          {form.title}:{' '}
          {Object.entries(wish.values)[0]
            ?.join(' ')
            .replace(/^name /, '')}
        </h2>
        {form.warning && <p class="trouble">{form.warning}</p>}
        <fieldset disabled={isSent}>
          {inputs.map((field) => (
            <label key={field.name}>
              {field.label}
              {field.choices ? (
                <select name={field.name}>
                  {field.choices.map((id) => (
                    <option key={id}>{id}</option>
                  ))}
                </select>
              ) : (
                <input name={field.name} autocomplete="off" />
              )}
            </label>
          ))}
        </fieldset>
        <pre class="command">{inOrder(line)}</pre>
        <div aria-live="polite">
          {(hasPlan || result) && (
            <>
              <h3>{stage}</h3>
              {output ? <Printout output={output} name={stage} /> : <Empty isBusy>Sending…</Empty>}
            </>
          )}
        </div>
        {!mayAct && (
          <p>This page is read-only without the token or an admin certificate. The command works in a terminal.</p>
        )}
        <div class="tools">
          {isSecureContext && (
            <button type="button" onClick={() => void navigator.clipboard.writeText(line)}>
              Copy command
            </button>
          )}
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
          <button type="submit" class="primary" disabled={!isReady}>
            Run
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** Holds the dialog outside of the views: the row that opened it may be gone a moment later. */
export function ActionHost({ children }: { readonly children: ComponentChildren }): VNode {
  const [wish, setWish] = useState<Wish>();
  useEffect(() => addEventListener('hashchange', () => setWish(undefined)), []);
  return (
    <WishContext.Provider value={setWish}>
      {children}
      {wish && <Dialog wish={wish} onClose={() => setWish(undefined)} />}
    </WishContext.Provider>
  );
}

export function Action(wish: Wish): VNode {
  const open = useContext(WishContext);
  const lacking = wish.fields?.find(({ choices }) => choices?.length === 0);
  return (
    <button
      type="button"
      disabled={lacking !== undefined}
      title={lacking && `${lacking.label}: no options are available`}
      onClick={() => open(wish)}
    >
      {ACTIONS[wish.name].title}…
    </button>
  );
}
