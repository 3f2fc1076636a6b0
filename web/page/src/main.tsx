import { render } from "preact";
import { App } from "./app";
import { connect } from "./connection/socket";
import { handleKeys } from "./keyboard";
import { handleLinks } from "./router";
import { followAlerts } from "./state/alerts";
import { followChanges } from "./state/changes";
import { followProblems } from "./state/problems";
import { followCluster } from "./state/store";

connect();
void followCluster();
void followChanges();
void followAlerts();
followProblems();
handleLinks();
handleKeys();
render(<App />, document.body);
