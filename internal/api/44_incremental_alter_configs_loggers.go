package api

// IncrementalAlterConfigs for the resource type BROKER_LOGGER (KIP-412). It sets the log levels of
// brokers and controllers (KIP-919). No record is written, so the levels last only until the
// process exits.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Loggers provides access to a node's log levels. Its methods may be called from any goroutine.
type Loggers interface {
	// Levels returns the effective levels by logger name, including the logger "root".
	Levels() map[string]string
	// SetLevel sets a logger's own level. An empty level removes it.
	SetLevel(logger, level string)
}

// logLevels lists the valid log levels.
var logLevels = []string{"DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"}

// alterLoggers changes the levels of all loggers in a resource, or none of them if there is an
// error.
func alterLoggers(changed changes, loggers Loggers, self kafka.BrokerID, q *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	id, err := strconv.ParseInt(q.ResourceName, 10, 32)
	if err != nil {
		return kerr.InvalidRequest.With("Node id must be an integer, but it is: %s", q.ResourceName)
	}
	if kafka.BrokerID(id) != self {
		return kerr.InvalidRequest.With("Unexpected node id. Expected %d, but received %d", self, id)
	}
	known := loggers.Levels()
	for i := range q.Configs {
		c := &q.Configs[i]
		if _, ok := known[c.Name]; !ok && (c.Op == opSet || c.Op == opDelete) {
			return kerr.InvalidConfig.With("Logger %s does not exist!", c.Name)
		}
		switch c.Op {
		case opSet:
			if c.Value == nil {
				return kerr.InvalidRequest.With("Null value not supported for : %s", c.Name)
			}
			if !slices.Contains(logLevels, *c.Value) {
				return kerr.InvalidConfig.With("Cannot set the log level of %s to %s as it is not a supported log level. Valid log levels are %s",
					c.Name, *c.Value, strings.Join(logLevels, ", "))
			}
		case opDelete:
			if c.Name == "root" {
				return kerr.InvalidRequest.With("Removing the log level of the root logger is not allowed")
			}
		case opAppend:
			return kerr.InvalidRequest.With("APPEND operation is not allowed for the BROKER_LOGGER resource")
		case opSubtract:
			return kerr.InvalidRequest.With("SUBTRACT operation is not allowed for the BROKER_LOGGER resource")
		default:
			return kerr.InvalidRequest.With("Unknown operation type %d is not allowed for the BROKER_LOGGER resource", c.Op)
		}
	}
	if validateOnly {
		return nil
	}
	for i := range q.Configs {
		c, level := &q.Configs[i], ""
		if c.Op == opSet {
			level = *c.Value
		}
		// The line comes first, because the new level may silence it.
		changed.record(timeline.Event{
			Action: timeline.AlterLogLevel, Kind: timeline.Node, Name: timeline.NodeName(self),
			Key: c.Name, Old: known[c.Name], New: cmp.Or(level, timeline.None),
		})
		loggers.SetLevel(c.Name, level)
	}
	return nil
}

// IncrementalAlterConfigs handles API 44 on a controller listener. It sets this node's log levels
// itself and leaves the rest to the active controller.
func (c *Controller) IncrementalAlterConfigs(r *rpc.Request) *rpc.Pending {
	body := slices.Clone(r.Body)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	if !decodeBody(r, req, body) {
		return nil
	}
	if asksForBackup(req) {
		return backUp(r, req, c.ID, c.BackUp, c.Authorize.cluster(r, kmsg.ACLOperationAlterConfigs))
	}
	isLogger := func(q kmsg.IncrementalAlterConfigsRequestResource) bool {
		return metadata.ResourceType(q.ResourceType) == metadata.ResourceBrokerLogger
	}
	if !slices.ContainsFunc(req.Resources, isLogger) {
		return c.decideRequest(r, req, body, nil)
	}
	onward := *req
	var own []*result
	own, onward.Resources = divide(req.Resources, incrementalID, func(q *kmsg.IncrementalAlterConfigsRequestResource, duplicate bool) *result {
		switch {
		case !isLogger(*q):
			return nil
		case c.Authorize.cluster(r, kmsg.ACLOperationClusterAction) != nil:
			return &result{kerr.ClusterAuthorizationFailed}
		case duplicate:
			return &result{kerr.InvalidRequest.With("Each resource must appear at most once.")}
		}
		return &result{alterLoggers(changesOf(c.Journal, r), c.Loggers, c.ID, q, req.ValidateOnly)}
	})
	join := func(m kmsg.Response) kmsg.Response {
		resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
		answered, _ := m.(*kmsg.IncrementalAlterConfigsResponse)
		for i := range req.Resources {
			if own[i] != nil {
				rr := kmsg.NewIncrementalAlterConfigsResponseResource()
				rr.ResourceType, rr.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
				rr.ErrorCode, rr.ErrorMessage = kerr.Code(own[i].err), kerr.Message(own[i].err)
				resp.Resources = append(resp.Resources, rr)
			}
		}
		if answered != nil {
			resp.Resources = append(resp.Resources, answered.Resources...)
		}
		return resp
	}
	if len(onward.Resources) == 0 {
		respond(r, join(nil))
		return nil
	}
	return c.decideRequest(r, &onward, body, join)
}

// BackUp makes this node write a snapshot of the metadata, and its backup. It doesn't block, and
// calls done once.
type BackUp func(done func(report string, err error))

// asksForBackup reports whether a request comes from highwater metadata-backup. That tool names a
// logger that doesn't exist. Such a request stays on its node and needs no active controller, and
// Kafka refuses it without changing anything.
func asksForBackup(req *kmsg.IncrementalAlterConfigsRequest) bool {
	if len(req.Resources) != 1 || req.ValidateOnly {
		return false
	}
	q := &req.Resources[0]
	return metadata.ResourceType(q.ResourceType) == metadata.ResourceBrokerLogger && len(q.Configs) == 1 && q.Configs[0].Name == extension.BackupLogger
}

// backUp responds when the backup is written. The error message then has the report.
func backUp(r *rpc.Request, req *kmsg.IncrementalAlterConfigsRequest, self kafka.BrokerID, run BackUp, denied error) *rpc.Pending {
	q := &req.Resources[0]
	out := kmsg.NewIncrementalAlterConfigsResponseResource()
	out.ResourceType, out.ResourceName = q.ResourceType, q.ResourceName
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
		resp.Resources = append(resp.Resources, out)
		respond(r, resp)
	}}
	switch {
	case denied != nil:
		out.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	case q.ResourceName != strconv.Itoa(int(self)):
		out.ErrorCode, out.ErrorMessage = kerr.InvalidRequest.Code, new("This is node "+strconv.Itoa(int(self))+".")
	default:
		run(func(report string, err error) {
			if err != nil {
				out.ErrorCode, report = kerr.UnknownServerError.Code, err.Error()
			}
			out.ErrorMessage = &report
			p.Complete()
		})
		return p
	}
	p.Finish(r, false)
	return nil
}
