package calls

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// ErrDenied matches the error of each call that a node has denied.
var ErrDenied = describe.ErrDenied

// Denial is the lack of an operation on the cluster. Its code is CLUSTER_AUTHORIZATION_FAILED.
type Denial struct {
	Operation     kmsg.ACLOperation
	User, Cluster string // only the denying node knows them
}

func (d *Denial) Error() string {
	var name strings.Builder // ClusterAction for CLUSTER_ACTION
	for word := range strings.SplitSeq(d.Operation.String(), "_") {
		name.WriteString(word[:1] + strings.ToLower(word[1:]))
	}
	return fmt.Sprintf("the user needs %s on the cluster", &name)
}

func (d *Denial) Unwrap() []error {
	return []error{ErrDenied, kerr.ClusterAuthorizationFailed.With("%s", d.Error())}
}

var errMalformed = kerr.InvalidRequest.With("the query is malformed or too large")

// explained is an error code with a node's own message.
type explained struct{ err *kerr.Error }

func (e explained) Error() string { return e.err.Text }
func (e explained) Unwrap() error { return e.err }

// codeError returns the error for a code other than 0.
func codeError(code int16, message *string) error {
	err := kerr.ForCode(code)
	if e, ok := errors.AsType[*kerr.Error](err); ok && describe.Text(message) != "" {
		return explained{e.With("%s", *message)}
	}
	return err
}

func unsupportedIf(unknown bool) error {
	if unknown {
		return extension.ErrUnsupported
	}
	return nil
}

// deniedText is a denial in the answers that AlterReplicaLogDirs carries. Release 0.6.0 neither
// sends nor reads the error code there.
const deniedText = "the user needs the operation Alter on the cluster"

func denialIf(denied bool) error {
	if denied {
		return &Denial{Operation: kmsg.ACLOperationAlter}
	}
	return nil
}

// textOf returns a refusal as the text in an answer.
func textOf(err error) string {
	if errors.Is(err, ErrDenied) {
		return deniedText
	}
	return *kerr.Message(err)
}

// errorOf returns the error for the text in an answer, or nil.
func errorOf(text string) error {
	if text == "" || text == deniedText {
		return denialIf(text == deniedText)
	}
	return errors.New(text)
}
