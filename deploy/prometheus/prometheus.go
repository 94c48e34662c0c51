// Package prometheus embeds the alerts, so that highwater init can write them.
package prometheus

import _ "embed"

// Alerts has the rules for a cluster.
//
//go:embed alerts.yaml
var Alerts []byte
