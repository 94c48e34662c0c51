package console

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kerr"
)

// undecided has the codes with which a broker may answer a change that is made all the same.
var undecided = []*kerr.Error{
	kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend, kerr.NotLeaderOrFollower, kerr.NotController, kerr.NotCoordinator,
	kerr.CoordinatorNotAvailable, kerr.KafkaStorageError, kerr.NetworkException, kerr.UnknownServerError,
}

// changeError takes the error of a request that changes something. Unless a broker has refused the
// change, the result says that the outcome is unknown.
func changeError(err error) error {
	code := client.JavaCode(err)
	refused := code > 0 && !slices.ContainsFunc(undecided, func(e *kerr.Error) bool { return e.Code == code })
	if err == nil || refused || client.Denied(err) {
		return err
	}
	return unknownOutcome(err)
}

// change is changeError for a request that the client repeats. After a lost answer, the broker may
// refuse the repetition because the change is made, as with "the topic already exists".
func (k *connection) change(send func() error) error {
	before := k.Admin.Repeats()
	err := send()
	if err != nil && k.Admin.Repeats() > before && !client.Denied(err) {
		return unknownOutcome(err)
	}
	return changeError(err)
}

func unknownOutcome(err error) error {
	return fmt.Errorf("the outcome is unknown, so look before you try again. The change may have been made: %w", err)
}

// permission is what the ACLs must allow for an action.
type permission struct {
	operation kmsg.ACLOperation
	onCluster bool // and not on the step's topic
	text      string
}

// permissions lacks the actions for which no broker tells what the user may do.
var permissions = map[string]permission{
	"reassign":     {kmsg.ACLOperationAlter, true, "Alter on the cluster"},
	"cancel-move":  {kmsg.ACLOperationAlter, true, "Alter on the cluster"},
	"min-isr":      {kmsg.ACLOperationAlterConfigs, false, "AlterConfigs on this topic"},
	"set-setting":  {kmsg.ACLOperationAlterConfigs, false, "AlterConfigs on this topic"},
	"delete-topic": {kmsg.ACLOperationDelete, false, "Delete on this topic"},
	"produce":      {kmsg.ACLOperationWrite, false, "Write on this topic"},
}

// denialOf says why the ACLs would refuse a step, or returns "".
func denialOf(k *connection, s *step) (string, error) {
	needed, known := permissions[s.Action]
	if !known || k.target.NoAuthorizer {
		return "", nil
	}
	var allowed int32
	if needed.onCluster || needed.operation == kmsg.ACLOperationDelete { // a cluster's Delete covers all topics
		req := kmsg.NewPtrDescribeClusterRequest()
		req.IncludeClusterAuthorizedOperations = true
		resp, err := k.Admin.Any("describeCluster", req)
		if err != nil {
			return "", err
		}
		allowed = resp.(*kmsg.DescribeClusterResponse).ClusterAuthorizedOperations
	}
	if !needed.onCluster {
		onTopic, err := allowedOnTopic(k, s.Topic)
		if err != nil {
			return "", err
		}
		allowed |= onTopic
	}
	if allowed&(1<<needed.operation) != 0 {
		return "", nil
	}
	return "Your ACLs don't allow this. It needs " + needed.text + ".", nil
}

// allowedOnTopic returns a bit for each operation that the user may perform.
func allowedOnTopic(k *connection, name string) (int32, error) {
	req := client.LookUpTopics(name)
	req.IncludeTopicAuthorizedOperations = true
	resp, err := k.Admin.Metadata("metadata", req)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0 {
		return 0, refuse(http.StatusUnprocessableEntity, "there is no topic %s, or your ACLs hide it", name)
	}
	return resp.Topics[0].AuthorizedOperations, nil
}
