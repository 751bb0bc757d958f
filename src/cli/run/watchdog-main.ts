import "../../runner/fencing/watchdog-main.ts";
