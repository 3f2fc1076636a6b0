// Says in words what the commands of a remedy do, because they are folded away.

import type { Remedy } from "../gen/control_pb";

/** By flag. Each of them has a value. */
const CHANGES: Record<string, string> = {
  "--availability": "set the availability to",
  "--constraint-rm": "remove the constraint",
  "--domain-add": "set the domain",
  "--generic-resource-add": "reserve",
  "--generic-resource-rm": "stop reserving",
  "--label-add": "add the label",
  "--limit-memory": "set the memory limit to",
  "--publish-add": "publish",
  "--publish-rm": "stop publishing",
  "--replicas-max-per-node": "set the most tasks per node to",
  "--reserve-cpu": "set the reserved CPUs to",
  "--reserve-memory": "set the reserved memory to",
  "--restart-condition": "set the restart condition to",
  "--restart-delay": "set the restart delay to",
};

function ofUpdate(flags: string[]): string | undefined {
  const changes = [];
  for (let at = 0; at < flags.length; at += 2) {
    const change = CHANGES[flags[at] ?? ""];
    if (!change) return undefined;
    changes.push(`${change} \`${flags[at + 1] ?? ""}\``);
  }
  return changes.join(" and ");
}

function ofCommand(subject: string, words: string[]): string | undefined {
  const [flags, target = ""] = [words.slice(2, -1), words.at(-1)];
  switch (words.slice(0, 2).join(" ")) {
    case "service update":
    case "node update": {
      const changes = ofUpdate(flags);
      return changes && target !== subject ? `${changes} for ${target}` : changes;
    }
    case "service rollback":
      return `roll back ${target}`;
    case "stack rollback":
      return `roll back the stack ${target}`;
    case "service restart":
      return `restart ${target}`;
    case "service run":
      return `run ${target}`;
    case "service scale":
      return `scale ${target.replace("=", " to ")}`;
    case "volume move":
      return `move the volume ${target} to ${flags.at(-1) ?? ""}`;
    default:
      return undefined;
  }
}

/** Returns undefined if a step is unknown, so that its command is shown instead. */
export function summaryOf(subject: string, { commands }: Remedy): string | undefined {
  const steps = commands.map((step) => ofCommand(subject, step.arguments));
  return steps.every(Boolean) ? steps.join(", then ") : undefined;
}
