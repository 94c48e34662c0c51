package rollback

import (
	"fmt"

	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// BrokerState is what a broker in ZooKeeper mode says about itself.
type BrokerState struct {
	Migrates bool
	Err      error // why it is not known to follow ZooKeeper's controller
}

// Finish returns the last steps once the brokers may be restarted. One that is stopped while it
// still follows KRaft waits five minutes for a controller to let it go. So until then, waits is
// set, and the outcome is for a timeout. ask returns the states of control.Brokers.
func (o *Options) Finish(control zktree.Control, ask func() []BrokerState) (_ *Outcome, waits bool) {
	if !Released(control) {
		return &Outcome{Text: "A KRaft controller has claimed the cluster again.", Next: "Run this command again."}, false
	}
	holder := control.Controller.ID
	if !control.Controller.Exists || !control.Runs(holder) {
		return notReady([]string{"No broker is the controller."}), true
	}
	var waiting []string
	var restarts, last []Restart // the controller is last, so that it moves only once
	for i, s := range ask() {
		b := Restart{Broker: control.Brokers[i].ID, Remove: []string{MigrationKey, "controller.listener.names", o.QuorumKey}}
		switch {
		case s.Err != nil:
			waiting = append(waiting, fmt.Sprintf("Broker %d: %v.", b.Broker, s.Err))
		case s.Migrates && b.Broker == holder:
			last = append(last, b)
		case s.Migrates:
			restarts = append(restarts, b)
		}
	}
	if waiting != nil {
		return notReady(waiting), true
	}
	done := &Outcome{RolledBack: true, Text: fmt.Sprintf("ZooKeeper is in charge: broker %d is the controller, and all running brokers follow it.", holder),
		Restarts: append(restarts, last...), Next: "Stop the controllers, and empty their directories."}
	if len(done.Restarts) > 0 {
		done.Next = "Restart these brokers one at a time, and wait until each is in sync. Brokers that are down need the same change. " +
			"Last of all, stop the controllers and empty their directories."
	}
	return done, false
}

func notReady(waiting []string) *Outcome {
	return &Outcome{Text: "The cluster is back with ZooKeeper, but the brokers are not ready for their restarts.", Details: waiting,
		Next: "Start the brokers that are down or hang in their start, without " + MigrationKey + " and the controller.* settings. Leave the others running. " + again}
}
