package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

const aboutLeaderElection = "This tool attempts to elect a new leader for a set of topic partitions. The type of elections supported are preferred replicas and unclean replicas."

// RunLeaderElection implements kafka-leader-election.
func RunLeaderElection(e *tool.Env) int {
	return tool.Run(func() error { return leaderElection(e) }, func(err error) {
		e.Errorf("%s", err.Error())
		tool.PrintTrace(e, err)
	})
}

func leaderElection(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	bootstrap := a.Value("bootstrap-server", "host:port", "REQUIRED: The brokers to connect to.")
	oldConfig := a.Value("admin.config", "config file", "(DEPRECATED) use --command-config.")
	config := a.Value("command-config", "Config file", "Properties for the AdminClient.")
	file := a.Value("path-to-json-file", "Path to JSON file", "The partitions: "+`{"partitions": [{"topic": "foo", "partition": 1}, {"topic": "foobar", "partition": 2}]}`)
	topic := a.Value("topic", "topic name", "The topic. Without --partition, a preferred election covers all of its partitions.")
	partition := a.Value("partition", "partition id", "The partition of --topic.")
	all := a.Flag("all-topic-partitions", "Elect leaders for all partitions that need it.")
	kind := a.Value("election-type", "election type", "REQUIRED: \"preferred\" makes the first replica of each partition the leader. \"unclean\" elects the best live replica for partitions without a leader, which may lose records.")
	if err := a.ParseOrHelp(aboutLeaderElection); err != nil {
		return err
	}
	name, unclean := "PREFERRED", false
	if a.Has(kind) {
		s, err := a.Get(kind)
		if err != nil {
			return err
		}
		switch name = strings.ToUpper(s); name {
		case "PREFERRED":
		case "UNCLEAN":
			unclean = true
		default:
			return &tool.OptionError{Class: "OptionArgumentConversionException", Text: fmt.Sprintf("Cannot parse argument '%s' of option %s", s, kind.Names[0])}
		}
	}
	var missing []string
	for _, o := range []*tool.Option{bootstrap, kind} {
		if !a.Has(o) {
			missing = append(missing, o.Names[0])
		}
	}
	if len(missing) > 0 {
		return adminFailed("Missing required option(s): %s", strings.Join(missing, ", "))
	}
	if err := a.Exclude(oldConfig, config); err != nil {
		return err
	}
	given := 0
	for _, o := range []*tool.Option{topic, all, file} {
		if a.Has(o) {
			given++
		}
	}
	if given != 1 {
		return adminFailed("One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file")
	}
	wholeTopic := a.Has(topic) && !a.Has(partition)
	if wholeTopic && unclean { // a forgotten option must not lose the records of other partitions
		return adminFailed("Missing required option(s): partition")
	}
	if !a.Has(topic) && a.Has(partition) {
		return adminFailed("Option partition is only allowed if topic is used")
	}

	var of []kafka.TopicPartition // nil means all
	switch {
	case a.Has(topic):
		t, err := a.Get(topic)
		if err != nil {
			return err
		}
		n, _, err := a.Int(partition)
		if err != nil {
			return err
		}
		of = []kafka.TopicPartition{{Topic: t, Partition: int32(n)}}
	case a.Has(file):
		path, err := a.Get(file)
		if err != nil {
			return err
		}
		text, err := ReadJSONFile(path)
		if err != nil {
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: client.JavaLine(err)}
		}
		if of, err = parseElectionFile(text); err != nil {
			return err
		}
	}
	servers, err := a.Get(bootstrap)
	if err != nil {
		return err
	}
	if a.Has(oldConfig) {
		e.Warnf("Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		config = oldConfig
	}
	props, err := a.BootstrapProps(config, "bootstrap.servers", servers)
	if err != nil {
		return err
	}
	for _, p := range []client.Property{{Key: "default.api.timeout.ms", Value: "30000"}, {Key: "request.timeout.ms", Value: "15000"}} {
		if !client.HasProperty(props, p.Key) {
			props = append(props, p)
		}
	}
	ad, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	links := client.NewLinks(ad)
	defer links.Close()
	if wholeTopic {
		if of, err = allPartitionsOf(ad, of[0].Topic); err != nil {
			return err
		}
	}
	var u *uncleanElection
	if unclean {
		u = queryLogEnds(e, links, of)
		if err := u.acceptLosses(); err != nil {
			return err
		}
	}
	return electLeaders(ad, e, name, u, of)
}

func allPartitionsOf(a *client.Admin, topic string) ([]kafka.TopicPartition, error) {
	partitions, err := a.DescribeTopic(topic)
	all := make([]kafka.TopicPartition, len(partitions))
	for i, p := range partitions {
		all[i] = kafka.TopicPartition{Topic: topic, Partition: p.Partition}
	}
	return all, err
}

// parseElectionFile returns the partitions listed in --path-to-json-file.
func parseElectionFile(text []byte) ([]kafka.TopicPartition, error) {
	root, ok := parseJSON(text)
	if !ok {
		return nil, adminOperation("Replica election data is empty")
	}
	top, err := root.object()
	if err != nil {
		return nil, err
	}
	if top["partitions"] == nil {
		return nil, adminOperation(`Replica election data is missing "partitions" field`)
	}
	elements, err := top["partitions"].list()
	if err != nil {
		return nil, err
	}
	out := []kafka.TopicPartition{}
	for _, v := range elements {
		o, err := v.object()
		if err != nil {
			return nil, err
		}
		topic, err := o.text("topic")
		if err != nil {
			return nil, err
		}
		n, err := o.number("partition", "Integer", 32)
		if err != nil {
			return nil, err
		}
		out = append(out, kafka.TopicPartition{Topic: topic, Partition: int32(n)})
	}
	if twice := duplicates(out); len(twice) > 0 {
		return nil, adminOperation("Replica election data contains duplicate partitions: [" + tool.JoinStrings(twice, ",") + "]")
	}
	return out, nil
}

// electLeaders requests leader elections and prints the results. If of is nil, the request covers
// every partition that needs a new leader. unclean is nil for a preferred election.
func electLeaders(a *client.Admin, e *tool.Env, kind string, unclean *uncleanElection, of []kafka.TopicPartition) error {
	req := kmsg.NewPtrElectLeadersRequest()
	req.TimeoutMillis = a.RequestTimeoutMillis()
	if unclean != nil {
		req.ElectionType = 1
	}
	if of != nil {
		req.Topics = []kmsg.ElectLeadersRequestTopic{}
		client.ByTopic(of, func(topic string, partitions []int32) {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: partitions})
		})
	}
	r, err := a.Controller("electLeaders", req)
	if err == nil {
		err = client.ErrorOf(client.CodeError(r.(*kmsg.ElectLeadersResponse).ErrorCode, nil))
	}
	if err != nil {
		for class, text := range map[string]string{"TimeoutException": "Timeout waiting for election results", "ClusterAuthorizationException": "Not authorized to perform leader election"} {
			if client.IsException(err, class) {
				e.Failf("%s\n", text)
				return adminFailed("%s", text)
			}
		}
		inner := client.ExecutionError(err)
		return &client.JavaError{Class: "java.lang.RuntimeException", Text: inner.Line(), Inner: inner}
	}
	if unclean != nil {
		unclean.countAccepted(r.(*kmsg.ElectLeadersResponse))
	}
	const notNeeded = 84 // ELECTION_NOT_NEEDED
	var elected, kept, failed []string
	for _, t := range r.(*kmsg.ElectLeadersResponse).Topics {
		for _, p := range t.Partitions {
			k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}.String()
			switch p.ErrorCode {
			case 0:
				elected = append(elected, k)
			case notNeeded:
				kept = append(kept, k)
			default:
				failed = append(failed, k+": "+client.CodeError(p.ErrorCode, p.ErrorMessage).Line())
			}
		}
	}
	slices.Sort(elected)
	slices.Sort(kept)
	slices.Sort(failed)
	if len(elected) > 0 {
		e.Printf("Successfully completed leader election (%s) for partitions %s\n", kind, strings.Join(elected, ", "))
	}
	if len(kept) > 0 {
		e.Printf("Valid replica already elected for partitions %s\n", strings.Join(kept, ", "))
	}
	for _, s := range failed {
		e.Failf("Error completing leader election (%s) for partition: %s\n", kind, s)
	}
	if unclean != nil {
		unclean.finish(r.(*kmsg.ElectLeadersResponse))
	}
	if len(failed) > 0 {
		return adminFailed("%d replica(s) could not be elected", len(failed))
	}
	return nil
}
