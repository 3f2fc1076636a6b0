import { isOffered, open, type Action } from "../state/actions";
import { isLive } from "../state/store";

/** A button for each action that the user may run. */
export function ActionButtons({
  actions,
  isDisabled,
}: {
  actions: (Action | false | undefined)[];
  isDisabled?: boolean;
}) {
  const offered = actions.filter(isOffered);
  if (offered.length === 0) return null;
  return (
    <span class="actions">
      {offered.map((action) => (
        <button
          key={action.label}
          class={action.tone}
          title={action.title}
          disabled={!isLive.value || isDisabled}
          onClick={() => void open(action)}
        >
          {action.label}
        </button>
      ))}
    </span>
  );
}
