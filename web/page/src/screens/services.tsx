// Services: all of them, by stack.

import { matches, Search } from "../components/controls";
import { Empty } from "../components/empty";
import { addressesOf, HOUR_MS, ServiceList } from "../components/service-list";
import { session } from "../connection/socket";
import { counted } from "../format";
import { services } from "../state/cluster";
import { useHistory } from "../state/usage";

export function Services() {
  const all = services.value;
  const usage = useHistory(HOUR_MS);
  const shown = all.filter((view) =>
    matches([view.name, view.service.spec?.task?.container?.image ?? "", ...addressesOf(view)]),
  );
  return (
    <>
      <header class="heading">
        <h1>
          {shown.length < all.length && `${shown.length} of `}
          {counted(all.length, "service")}
        </h1>
        <Search label="Filter by name, image or domain" />
      </header>
      {all.length === 0 && <NoServices />}
      {all.length > 0 && shown.length === 0 && <Empty text="No service matches the filter." />}
      <ServiceList services={shown} usage={usage} />
    </>
  );
}

export function NoServices() {
  const [stack = "app"] = session.value?.stacks ?? [];
  return (
    <Empty
      text="There are no services yet. Deploy a stack, and it appears here."
      command={`swarmctl stack deploy -c compose.yaml ${stack}`}
    />
  );
}
