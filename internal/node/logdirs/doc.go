// Package logdirs decides how far a broker trusts its log directories: at a start and a stop, when
// one fails, and when one returns. Package node and the simulator both run it.
//
// A replica that may have lost records must not remain an eligible leader. trust.go ensures that
// across a restart, and revival.go within a process. The package starts no goroutines.
package logdirs
