package maintain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/metadata/undeleteplan"
)

func (u *undeleter) restore(f *undelete.Found, name string) error {
	_, holder, err := u.describe(name)
	if err != nil {
		return err
	}
	if holder.ErrorCode != 0 {
		holder.TopicID = kafka.TopicID{}
	}
	plan, err := undeleteplan.Restore(f, name, holder.TopicID)
	if err != nil {
		u.Env.Printf("Another topic has the name %s now. Restore this one with --as NAME, or delete the other first.\n", name)
		return tool.Exit(1)
	}
	var lines, configs []string
	for i, s := range plan.Sources {
		lines = append(lines, fmt.Sprintf("partition %d: from broker %d, start offset %d, end offset %d", i, s.Broker, s.Start, s.End))
		if s.Missing {
			lines[i] = fmt.Sprintf("partition %d: empty", i)
		}
	}
	verdict := safety.Verdict{Safe: plan.Safe()}
	for _, d := range plan.Doubts {
		verdict.Reasons = append(verdict.Reasons, safety.Reason{Text: whyIncomplete(d, plan.Sources[d.Partition].Broker)})
	}
	for _, e := range f.Configs {
		configs = append(configs, e.Name+"="+e.Value)
	}
	u.Env.Printf("Plan: restore %s, deleted at %s, as %s, with the groups' commits.\n", f.Name, moment(f.Deleted), name)
	u.printList(lines)
	if configs != nil {
		u.Env.Println("Configs:")
		u.printList(configs)
	}
	u.Env.Println("Retention applies again, also to records that have become too old meanwhile.")
	if f.AtLeast > 0 {
		u.Env.Println("This cluster was a standby when it deleted the topic. The copy may lack the last records, and the last transactions may be torn.")
	}
	if f.Cut > 0 {
		u.Env.Printf("A promotion has aborted the transactions that were committed after %s. They are aborted in this topic too, and saved to files.\n", moment(f.Cut))
	}
	if plan.MayLackUploads {
		u.Env.Println("A partition that lacks uploaded records takes no writes, until highwater tiered resume has brought them back from remote storage.")
	}
	if plan.MayReuseOffsets {
		u.Env.Println("A group whose commit is beyond such an end offset would skip new records. Reset it before the producers start.")
	}
	u.printReaders(name)
	u.printSilent()
	if err := u.permit("restore "+f.Name, verdict); err != nil {
		return err
	}
	if err := u.send(plan.Command); err != nil {
		return err
	}
	u.resume = "The topic exists again. highwater doctor shows its state."
	if err := u.awaitLeaders(name, len(plan.Sources)); err != nil {
		return err
	}
	u.Env.Printf("Restored %s.\n", name)
	if plan.MayLackUploads {
		u.Env.Printf("Next, run highwater tiered resume --bootstrap-server … --config FILE --topic %s\n", name)
	}
	return nil
}

func whyIncomplete(d undeleteplan.Doubt, source kafka.BrokerID) string {
	text := fmt.Sprintf("partition %d ", d.Partition)
	switch d.Cause {
	case undeleteplan.OnlyUploads:
		text += "has no copy on a disk, and keeps only its uploaded records"
	case undeleteplan.NoCopy:
		text += "has no copy, and would begin again at offset 0"
	case undeleteplan.Damaged:
		text += fmt.Sprintf("may be incomplete: the copy on broker %d is damaged or outdated, or that broker crashed at the deletion", source)
	case undeleteplan.OutOfSync:
		text += fmt.Sprintf("may be incomplete: broker %d was not in sync", source)
	}
	if len(d.Away) > 0 {
		text += fmt.Sprintf("; start %s, whose records would be lost", namedNodes("broker", d.Away))
	}
	return text
}

// printReaders shows the ACLs that decide who can read a topic of this name.
func (u *undeleter) printReaders(name string) {
	r, err := u.Admin.Any("describeAcls", &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name,
		ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	resp, _ := r.(*kmsg.DescribeACLsResponse)
	if err == nil {
		err = kerr.ForCode(resp.ErrorCode)
	}
	u.Env.Printf("Who can read %s: ", name)
	switch {
	case kerr.Code(err) == kerr.SecurityDisabled.Code:
		u.Env.Println("everybody, because there is no authorizer.")
	case err != nil:
		u.Env.Printf("unknown (%v).\n", err)
	case len(resp.Resources) == 0:
		u.Env.Println("super users, because no ACL matches; everybody with allow.everyone.if.no.acl.found=true.")
	default:
		lines := []string{"allow super users"}
		for _, res := range resp.Resources {
			for _, a := range res.ACLs {
				if a.Operation == kmsg.ACLOperationRead || a.Operation == kmsg.ACLOperationAll {
					lines = append(lines, tool.Printable(fmt.Sprintf("%s %s from host %s", strings.ToLower(a.PermissionType.String()), a.Principal, a.Host)))
				}
			}
		}
		slices.Sort(lines)
		u.Env.Println("the ACLs of this name decide.")
		u.printList(slices.Compact(lines))
	}
}

func (u *undeleter) describe(name string) (brokers []kmsg.MetadataResponseBroker, t kmsg.MetadataResponseTopic, _ error) {
	r, err := u.Admin.Any("metadata", &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	if err != nil {
		return nil, t, err
	}
	resp := r.(*kmsg.MetadataResponse)
	if len(resp.Topics) != 1 {
		return nil, t, fmt.Errorf("the broker doesn't describe %s", name)
	}
	return resp.Brokers, resp.Topics[0], nil
}

// awaitLeaders waits until a leader serves each partition, if the user may see that.
func (u *undeleter) awaitLeaders(name string, partitions int) error {
	return u.poll(func(waited time.Duration) (bool, error) {
		brokers, t, err := u.describe(name)
		if err != nil || t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return true, err
		}
		left := partitions
		for _, b := range brokers {
			left -= u.served(b, name, t.Partitions)
		}
		if left > 0 && waited > u.Admin.Timeout {
			return false, fmt.Errorf("no leader serves %s of %s; the brokers' logs say why", tool.Many(left, "partition"), name)
		}
		return left <= 0, nil
	})
}

// served returns how many of the partitions a broker serves as their leader.
func (u *undeleter) served(b kmsg.MetadataResponseBroker, name string, partitions []kmsg.MetadataResponseTopicPartition) (n int) {
	const earliest = -2
	led := kmsg.ListOffsetsRequestTopic{Topic: name}
	for _, p := range partitions {
		if p.Leader == b.NodeID {
			led.Partitions = append(led.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: earliest})
		}
	}
	if led.Partitions == nil {
		return 0
	}
	r, err := u.ask(b.Host, b.Port, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{led}})
	if err != nil {
		return 0
	}
	for _, t := range r.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				n++
			}
		}
	}
	return n
}
