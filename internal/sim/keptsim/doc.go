// Package keptsim is a seeded model of deleting and restoring a topic. It runs the real controller,
// group coordinator, replicas and logs, on disks that lose power. The model itself changes the ISR,
// carries the fetches, and ends the transactions. The package has only tests; start at
// model_test.go.
package keptsim
