package rollback

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// Outcome is the result of the command. As an error, it says what the operator has to do first.
type Outcome struct {
	RolledBack bool      `json:"rolledBack"`
	Text       string    `json:"text"`
	Details    []string  `json:"details,omitempty"`
	Restarts   []Restart `json:"restarts,omitempty"` // in order
	Next       string    `json:"next"`
	// Controllers says what Next asks for, if that concerns the controllers.
	Controllers Advice `json:"-"`
}

func (o *Outcome) Error() string { return o.Text }

// Restart is a change of a broker's file.
type Restart struct {
	Broker kafka.BrokerID `json:"broker"`
	Remove []string       `json:"remove"`
	Set    []string       `json:"set,omitempty"`
}

const again = "Then run this command again."

// TooLate is the refusal after the last step of the migration.
var TooLate = &Outcome{Text: "There is no way back: the migration is done, and ZooKeeper is no longer kept up to date.", Next: "Nothing. The cluster stays with KRaft."}

// Advice is what the operator must do with the controllers.
type Advice int8

// The advice.
const (
	Leave Advice = iota
	Start
	Stop
)

// The names in a broker's file.
const (
	MigrationKey  = "zookeeper.metadata.migration.enable"
	ACLAuthorizer = "kafka.security.authorizer.AclAuthorizer"
)

func named(ids []kafka.BrokerID) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
	if len(ids) == 1 {
		return "broker " + list
	}
	return "brokers " + list
}

// Texts returns the texts of waits.
func Texts(waits []migration.Wait) (lines []string) {
	for _, w := range waits {
		lines = append(lines, w.Text)
	}
	return lines
}
