// The restore of a volume from an entry of its history, and its undo.

import { readVolumeHistory, type HistoryEntry, type Replaced } from "../connection/commands";
import { duration, time } from "../format";
import type { Action, Option } from "./actions";

const SAVED: Record<string, string | undefined> = {
  requested: "snapshot",
  deploy: "snapshot before a deploy",
  backup: "backup",
};
const LOSS =
  "Services lose all that they have written to these volumes since then. The replaced data is kept on its node for 7 days.";

/** An ID names the same data in the dry run and after Apply, and in every time zone. */
const command = ({ volume, id, node }: Replaced) => [
  ...["volume", "restore", "--together", "--id", id],
  ...(node ? ["--node", node] : []),
  volume,
];

function optionOf({ ID, Kind, Where, Size, TakenAt }: HistoryEntry): Option {
  const at = Date.parse(TakenAt);
  const place = Kind === "backup" ? `in the backup ${Where}` : `on ${Where}`;
  return {
    value: Kind === "kept" ? `${ID} ${Where}` : ID,
    label: `${time(at, true)} · ${SAVED[Kind] ?? "data that was replaced then"}`,
    detail: `${duration(Date.now() - at)} ago, ${Size} ${place}`,
    isDefault: Kind in SAVED,
  };
}

export const restore = (volume: string): Action => ({
  label: "Restore",
  title: `Restore ${volume}`,
  description: "The other volumes of its services are restored too, if they were saved together with it.",
  fields: [
    {
      type: "list",
      label: "Snapshots and backups",
      initial: "",
      load: async (abort) => {
        const { entries, notes } = await readVolumeHistory(volume, abort);
        return { options: entries.map(optionOf), notes };
      },
    },
  ],
  loss: LOSS,
  commands: (value = "") => {
    const [id = "", node = ""] = value.split(" ");
    return [command({ volume, id, node })];
  },
});

export const undoRestore = (replaced: Replaced): Action => ({
  label: "Undo",
  title: `Undo the restore of ${replaced.volume}`,
  description: "Brings back the data that the restore has replaced.",
  loss: LOSS,
  commands: () => [command(replaced)],
});
