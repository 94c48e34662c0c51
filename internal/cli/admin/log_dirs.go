package admin

import (
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
)

// RunLogDirs implements kafka-log-dirs.
func RunLogDirs(e *tool.Env) int {
	return tool.Run(func() error { return logDirs(e) }, func(err error) {
		e.Errorf("%s", err.Error())
		var t tool.Terse
		if !errors.As(err, &t) {
			tool.PrintTrace(e, err)
		}
	})
}

const aboutLogDirs = "This tool helps to query log directory usage on the specified brokers."

func logDirs(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	bootstrap := a.Value("bootstrap-server", "The server(s) to use for bootstrapping", "REQUIRED: the servers to connect to.")
	config := a.Value("command-config", "Admin client property file", "Properties for the AdminClient.")
	describe := a.Flag("describe", "Describe the log directories of brokers.").Is(tool.Lists)
	topicList := a.Value("topic-list", "Topic list", "The topics to describe, separated by commas. The default is all.").Default("")
	brokerList := a.Value("broker-list", "Broker list", "The brokers to query, separated by commas. The default is all.").Default("")
	if err := a.ParseOrHelp(aboutLogDirs, bootstrap, describe); err != nil {
		return err
	}
	var given [3]string
	for i, o := range []*tool.Option{bootstrap, topicList, brokerList} {
		var err error
		if given[i], err = a.Get(o); err != nil {
			return err
		}
	}
	props, err := a.BootstrapProps(config, "bootstrap.servers", given[0])
	if err != nil {
		return err
	}
	if !client.HasProperty(props, "client.id") {
		props = client.SetProperty(props, "client.id", "log-dirs-tool")
	}
	ad, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	defer ad.Close()
	r, err := ad.Any("listNodes", kmsg.NewPtrDescribeClusterRequest())
	if err != nil {
		return client.ExecutionError(err)
	}
	var cluster []int32
	for _, b := range r.(*kmsg.DescribeClusterResponse).Brokers {
		cluster = append(cluster, b.NodeID)
	}
	cluster = javaInts(cluster)
	var asked, missing []int32
	for _, s := range splitList(given[2]) {
		id, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return &client.JavaError{Class: "java.lang.NumberFormatException", Text: "For input string: \"" + s + "\""}
		}
		if slices.Contains(cluster, int32(id)) {
			asked = append(asked, int32(id))
		} else {
			missing = append(missing, int32(id))
		}
	}
	if len(missing) > 0 {
		return tool.Terse("ERROR: The given brokers do not exist from --broker-list: " + tool.JoinInts(javaInts(missing), ",") +
			". Current existent brokers: " + tool.JoinInts(cluster, ","))
	}
	if len(asked) == 0 {
		asked = cluster
	}
	asked = javaInts(asked)
	e.Println("Querying brokers for log directories information")
	all := logDirsJSON{Brokers: []brokerDirsJSON{}, Version: 1}
	for _, id := range asked {
		b, err := describeLogDirs(ad, id, splitList(given[1]))
		if err != nil {
			return client.ExecutionError(err)
		}
		all.Brokers = append(all.Brokers, b)
	}
	e.Println("Received log directory information from brokers " + tool.JoinInts(asked, ","))
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	e.Println(string(text))
	return nil
}

// The fields are in the iteration order of Java's hash maps.
type logDirsJSON struct {
	Brokers []brokerDirsJSON `json:"brokers"`
	Version int              `json:"version"`
}

type brokerDirsJSON struct {
	Broker  int32        `json:"broker"`
	LogDirs []logDirJSON `json:"logDirs"`
}

type logDirJSON struct {
	Partitions []logJSON `json:"partitions"`
	Error      *string   `json:"error"`
	LogDir     string    `json:"logDir"`
}

type logJSON struct {
	Partition string `json:"partition"`
	Size      int64  `json:"size"`
	OffsetLag int64  `json:"offsetLag"`
	IsFuture  bool   `json:"isFuture"`
}

// describeLogDirs returns the log directories of one broker. If topics is empty, it includes all
// topics.
func describeLogDirs(ad *client.Admin, id int32, topics []string) (brokerDirsJSON, error) {
	out := brokerDirsJSON{Broker: id, LogDirs: []logDirJSON{}}
	r, err := ad.Broker("describeLogDirs", id, ad.Timeout, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		return out, err
	}
	resp := r.(*kmsg.DescribeLogDirsResponse)
	if len(resp.Dirs) == 0 && resp.ErrorCode != 0 {
		return out, client.CodeError(resp.ErrorCode, nil)
	}
	byName := make(map[string]*kmsg.DescribeLogDirsResponseDir)
	var names []string
	for i := range resp.Dirs {
		names = append(names, resp.Dirs[i].Dir)
		byName[resp.Dirs[i].Dir] = &resp.Dirs[i]
	}
	for _, name := range java.StringOrder(names, len(names)) {
		d := byName[name]
		rd := logDirJSON{Partitions: []logJSON{}, LogDir: name}
		if err := client.CodeError(d.ErrorCode, nil); err != nil {
			rd.Error = &err.Class
		}
		var keys []kafka.TopicPartition
		logs := make(map[kafka.TopicPartition]logJSON)
		for _, t := range d.Topics {
			if len(topics) > 0 && !slices.Contains(topics, t.Topic) {
				continue
			}
			for _, p := range t.Partitions {
				k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				keys = append(keys, k)
				logs[k] = logJSON{k.String(), p.Size, p.OffsetLag, p.IsFuture}
			}
		}
		for _, k := range client.JavaOrder(keys) {
			rd.Partitions = append(rd.Partitions, logs[k])
		}
		out.LogDirs = append(out.LogDirs, rd)
	}
	return out, nil
}

// splitList splits s at commas and drops empty strings.
func splitList(s string) []string {
	return slices.DeleteFunc(strings.Split(s, ","), func(x string) bool { return x == "" })
}

// javaInts returns ids without duplicates, in the order of a HashMap with Integer keys.
func javaInts(ids []int32) []int32 {
	var once []int32
	for _, id := range ids {
		if !slices.Contains(once, id) {
			once = append(once, id)
		}
	}
	return java.HashOrder(once, 0, func(id int32) int32 { return id })
}
