package extension

import "github.com/twmb/franz-go/pkg/kmsg"

// NewLagRequest returns a ListGroups request that carries a question in a field. A broker that
// doesn't know the field lists no groups, because none has the requested state.
func NewLagRequest(f Field, question any) *kmsg.ListGroupsRequest {
	req := kmsg.NewPtrListGroupsRequest()
	req.StatesFilter = []string{"Dead"}
	f.SetJSON(&req.UnknownTags, question)
	return req
}
