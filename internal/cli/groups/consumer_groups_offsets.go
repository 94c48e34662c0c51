package groups

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/big"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// deleteGroupOffsets implements --delete-offsets.
func (g *consumerGroups) deleteGroupOffsets() error {
	id, err := g.Get(g.group)
	if err != nil {
		return err
	}
	results := map[kafka.TopicPartition]error{}
	var keys []kafka.TopicPartition
	topics := g.wholeTopics()
	for _, arg := range g.All(g.topic) {
		if strings.Contains(arg, ":") {
			some, err := topicArg(arg)
			if err != nil {
				return err
			}
			keys = append(keys, some...)
			continue
		}
		partitions, err := topics[arg].Partitions, topics[arg].Err
		if err != nil {
			results[kafka.TopicPartition{Topic: arg, Partition: -1}] = client.ExecutionError(err)
			continue
		}
		for _, p := range partitions {
			keys = append(keys, kafka.TopicPartition{Topic: arg, Partition: p.Partition})
		}
	}
	g.deletePartitionOffsets(id, keys, results)
	return nil
}

// wholeTopics describes the topics that the options name without partitions.
func (g *consumerGroups) wholeTopics() map[string]client.TopicResult {
	return g.describeTopics(slices.DeleteFunc(slices.Clone(g.All(g.topic)), func(arg string) bool { return strings.Contains(arg, ":") })...)
}

// deletePartitionOffsets deletes offsets, and prints their results together with the given ones.
func (g *consumerGroups) deletePartitionOffsets(id string, keys []kafka.TopicPartition, results map[kafka.TopicPartition]error) {
	failed, err := g.admin.DeleteGroupOffsets(id, keys)
	top := err
	for _, k := range keys {
		results[k] = nil
		if err != nil {
			results[k] = client.ExecutionError(err)
		} else if f := failed[k]; f != nil {
			results[k], top = client.ExecutionError(f), f
		}
	}
	switch code := client.JavaCode(top); code {
	case 0:
		g.Env.Printf("Request succeeded for deleting offsets from group %s.\n", id)
	case kerr.InvalidGroupID.Code, kerr.GroupIDNotFound.Code, kerr.GroupAuthorizationFailed.Code, kerr.NonEmptyGroup.Code:
		g.fail(client.CodeError(code, nil).Text)
	case kerr.GroupSubscribedToTopic.Code, kerr.TopicAuthorizationFailed.Code, kerr.UnknownTopicOrPartition.Code:
		g.fail("Encountered some partition-level error, see the follow-up details.")
	default:
		g.fail("Encountered some unknown error: " + codeName(code))
	}
	width := 15
	keys = keys[:0]
	for k := range results {
		width = max(width, tool.Columns(k.Topic))
		keys = append(keys, k)
	}
	client.SortPartitions(keys)
	g.Env.Printf("\n%-*s %-10s %-15s", width, "TOPIC", "PARTITION", "STATUS")
	for _, k := range keys {
		partition, status := missing, "Successful"
		if k.Partition >= 0 {
			partition = strconv.Itoa(int(k.Partition))
		}
		if err := results[k]; err != nil {
			status = "Error: " + err.Error()
			g.failInRow(k.Topic+" "+partition, err)
		}
		g.Env.Printf("\n%-*s %-10s %-15s", width, k.Topic, partition, status)
	}
	g.Env.Println("")
}

// codeName returns the name of an error code, such as NOT_COORDINATOR.
func codeName(code int16) string {
	var e *kerr.Error
	if errors.As(kerr.ForCode(code), &e) {
		return e.Name
	}
	return strconv.Itoa(int(code))
}

// topicArg parses topic:0,1,2.
func topicArg(arg string) ([]kafka.TopicPartition, error) {
	parts := strings.Split(strings.TrimRight(arg, ":"), ":")
	if len(parts) != 2 {
		return nil, client.IllegalArgument(fmt.Sprintf("Invalid topic arg '%s', expected topic name and partitions", arg))
	}
	var keys []kafka.TopicPartition
	for _, s := range strings.Split(parts[1], ",") {
		n, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return nil, client.IllegalArgument(fmt.Sprintf("Invalid partition '%s' specified in topic arg '%s''", s, arg))
		}
		keys = append(keys, kafka.TopicPartition{Topic: parts[0], Partition: int32(n)})
	}
	return keys, nil
}

// resetPlan contains the new offsets of one group.
type resetPlan struct {
	group   string
	offsets map[kafka.TopicPartition]int64
}

func (p *resetPlan) keys() []kafka.TopicPartition {
	keys := make([]kafka.TopicPartition, 0, len(p.offsets))
	for k := range p.offsets {
		keys = append(keys, k)
	}
	client.SortPartitions(keys)
	return keys
}

// resetOffsets implements --reset-offsets. It changes no group before all plans are made.
func (g *consumerGroups) resetOffsets() (err error) {
	if g.groups, err = g.chosen(); err != nil {
		return err
	}
	answers := g.admin.DescribeConsumerGroups(g.groups...)
	g.expectReset()
	var plans []resetPlan
	for _, id := range g.groups {
		offsets, err := g.planReset(id, answers[id])
		// Other errors are about the command line, and would come for each group.
		if errors.As(err, new(*client.JavaError)) && !isMistake(err) && g.goesOn("Resetting", id, err) {
			err = nil
		}
		if err != nil {
			return err
		}
		plans = append(plans, resetPlan{id, offsets})
	}
	if g.Has(g.execute) {
		if err := g.commit(plans); err != nil {
			return err
		}
	}
	g.Env.Result(reportReset(plans, g.Has(g.execute)), func() { g.printPlans(plans) })
	return nil
}

// planReset returns no offsets after it has reported why.
func (g *consumerGroups) planReset(id string, described client.Answer[*client.GroupDescription]) (map[kafka.TopicPartition]int64, error) {
	d, err := described.Value, described.Err
	if err != nil && client.JavaCode(err) != kerr.GroupIDNotFound.Code {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	if err == nil && d.State != "Empty" && d.State != "Dead" {
		g.fail(fmt.Sprintf("Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", id, d.State))
		return nil, nil
	}
	offsets, err := g.newOffsets(id)
	if err != nil {
		return nil, err
	}
	if len(offsets) == 0 && g.Env.Native && g.CountGiven(g.allGroups, g.fromFile) == 0 {
		g.fail("The group '" + id + "' has no offsets to reset. Check its name, or name topics with --topic.")
	}
	return offsets, nil
}

// expectReset expects the partitions that differ between the groups of a reset.
func (g *consumerGroups) expectReset() {
	if g.Has(g.allTopics) {
		g.expectCommitted()
	}
}

// commit carries out plans. Of several plans, it reports and empties those that fail.
func (g *consumerGroups) commit(plans []resetPlan) error {
	offsets := map[string]map[kafka.TopicPartition]int64{}
	for _, p := range plans {
		if len(p.offsets) > 0 {
			offsets[p.group] = p.offsets
		}
	}
	answers := g.admin.AlterOffsetsOfGroups(offsets)
	for i, p := range plans {
		if err := answers[p.group].Err; err != nil && len(plans) == 1 {
			return err
		} else if err != nil {
			g.fail(fmt.Sprintf("Resetting the offsets of group '%s' failed due to %s", p.group, client.JavaLine(err)))
			plans[i].offsets = nil
		}
	}
	return nil
}

func (g *consumerGroups) printPlans(plans []resetPlan) {
	if g.Has(g.export) {
		for _, p := range plans {
			for _, k := range p.keys() {
				if len(plans) != 1 {
					g.Env.Printf("%s,", csvField(p.group))
				}
				g.Env.Printf("%s,%d,%d\n", csvField(k.Topic), k.Partition, p.offsets[k])
			}
		}
		g.Env.Println("")
		return
	}
	group, topic := 15, 15
	for _, p := range plans {
		group = max(group, tool.Columns(p.group))
		for k := range p.offsets {
			topic = max(topic, tool.Columns(k.Topic))
		}
	}
	g.Env.Printf("\n%-*s %-*s %-10s %s", group, "GROUP", topic, "TOPIC", "PARTITION", "NEW-OFFSET")
	for _, p := range plans {
		for _, k := range p.keys() {
			g.Env.Printf("\n%-*s %-*s %-10d %d", group, p.group, topic, k.Topic, k.Partition, p.offsets[k])
		}
	}
	g.Env.Println("")
}

// csvField quotes a field in the same cases as Kafka's tool: if it has more than 24 characters, or
// contains a character that sorts before the hyphen in ASCII.
func csvField(s string) string {
	if tool.Columns(s) <= 24 && !strings.ContainsFunc(s, func(r rune) bool { return r < '-' }) {
		return s
	}
	return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
}

// partitionsToReset returns the partitions that --topic and --all-topics select.
func (g *consumerGroups) partitionsToReset(id string) ([]kafka.TopicPartition, error) {
	var keys []kafka.TopicPartition
	switch {
	case g.Has(g.allTopics):
		committed, err := g.current(id)
		if err != nil {
			return nil, client.RuntimeError(client.ExecutionError(err))
		}
		for k := range committed {
			keys = append(keys, k)
		}
	case g.Has(g.topic):
		topics := g.wholeTopics()
		for _, arg := range g.All(g.topic) {
			if strings.Contains(arg, ":") {
				some, err := topicArg(arg)
				if err != nil {
					return nil, err
				}
				keys = append(keys, some...)
				continue
			}
			partitions, err := topics[arg].Partitions, topics[arg].Err
			if err != nil {
				return nil, err
			}
			for _, p := range partitions {
				keys = append(keys, kafka.TopicPartition{Topic: arg, Partition: p.Partition})
			}
		}
	case !g.Has(g.fromFile):
		return nil, g.Usage("One of the reset scopes should be defined: --all-topics, --topic.")
	}
	client.SortPartitions(keys)
	return slices.Compact(keys), nil
}

// checkPartitions checks that all partitions exist and have a leader.
func (g *consumerGroups) checkPartitions(keys []kafka.TopicPartition) error {
	var names, unknown, leaderless []string
	for _, k := range keys {
		names = append(names, k.Topic)
	}
	g.describeTopics(names...)
	for _, k := range keys {
		if leader, exists, err := g.leader(k); err != nil {
			return client.RuntimeError(client.ExecutionError(err))
		} else if !exists {
			unknown = append(unknown, k.String())
		} else if leader < 0 {
			leaderless = append(leaderless, k.String())
		}
	}
	if len(unknown) > 0 {
		return client.Exception("UnknownTopicOrPartitionException", fmt.Sprintf("The partitions \"%s\" do not exist", strings.Join(unknown, ",")))
	}
	if len(leaderless) > 0 {
		return client.Exception("LeaderNotAvailableException", fmt.Sprintf("The partitions \"%s\" have no leader", strings.Join(leaderless, ",")))
	}
	return nil
}

// newOffsets returns the offsets to which a group will be reset.
func (g *consumerGroups) newOffsets(id string) (map[kafka.TopicPartition]int64, error) {
	keys, err := g.partitionsToReset(id)
	if err != nil {
		return nil, err
	}
	if err := g.checkPartitions(keys); err != nil {
		return nil, err
	}
	return g.scenarioOffsets(id, keys)
}

// scenarioOffsets returns the offsets that the options choose for some partitions.
func (g *consumerGroups) scenarioOffsets(id string, keys []kafka.TopicPartition) (map[kafka.TopicPartition]int64, error) {
	same := func(offset int64) map[kafka.TopicPartition]int64 {
		out := map[kafka.TopicPartition]int64{}
		for _, k := range keys {
			out[k] = offset
		}
		return out
	}
	switch {
	case g.Has(g.toOffset):
		n, _, err := g.Long(g.toOffset)
		if err != nil {
			return nil, err
		}
		return g.withinLog(same(n))
	case g.Has(g.toEarliest):
		return g.offsetsAt(keys, -2)
	case g.Has(g.toLatest):
		return g.offsetsAt(keys, -1)
	case g.Has(g.shiftBy), g.Has(g.toCurrent):
		return g.fromCurrent(id, keys)
	case g.Has(g.toDatetime):
		text, err := g.Get(g.toDatetime)
		if err != nil {
			return nil, err
		}
		at, err := dateTime(text)
		if err != nil {
			return nil, client.RuntimeError(err)
		}
		return g.offsetsFrom(keys, at)
	case g.Has(g.byDuration):
		text, err := g.Get(g.byDuration)
		if err != nil {
			return nil, err
		}
		d, err := javaDuration(text)
		if err != nil {
			return nil, err
		}
		return g.offsetsFrom(keys, g.now.Add(-d))
	case g.Has(g.fromFile):
		return g.offsetsInFile(id)
	}
	var names []string
	for _, o := range g.scenarios {
		names = append(names, o.String())
	}
	return nil, g.Usage(fmt.Sprintf("Option '%s' requires one of the following scenarios: [%s]", g.reset, strings.Join(names, ", ")))
}

// offsetsAt returns the partitions' offsets at one of the protocol's special timestamps.
func (g *consumerGroups) offsetsAt(keys []kafka.TopicPartition, timestamp int64) (map[kafka.TopicPartition]int64, error) {
	out := map[kafka.TopicPartition]int64{}
	known := g.listOffsets(keys, timestamp)
	for _, k := range keys {
		r, ok := known[k]
		if !ok {
			continue
		}
		if r.Err != nil {
			return nil, client.RuntimeError(client.ExecutionError(r.Err))
		}
		out[k] = r.Offset
	}
	return out, nil
}

// offsetsFrom returns each partition's first offset at or after a time. Partitions without such a
// record get their log end offset.
func (g *consumerGroups) offsetsFrom(keys []kafka.TopicPartition, at time.Time) (map[kafka.TopicPartition]int64, error) {
	out, none, err := g.offsetsOrEnds(keys, at.UnixMilli())
	for _, k := range none {
		g.Env.Warnf("\nWarn: Partition %d from topic %s is empty. Falling back to latest known offset.\n", k.Partition, k.Topic)
	}
	return out, err
}

// offsetsOrEnds is like offsetsAt, but returns the log end offset for partitions without a record
// at or after the timestamp. none lists these partitions.
func (g *consumerGroups) offsetsOrEnds(keys []kafka.TopicPartition, timestamp int64) (out map[kafka.TopicPartition]int64, none []kafka.TopicPartition, err error) {
	if out, err = g.offsetsAt(keys, timestamp); err != nil {
		return nil, nil, err
	}
	none = slices.DeleteFunc(slices.Clone(keys), func(k kafka.TopicPartition) bool { return out[k] >= 0 })
	ends, err := g.offsetsAt(none, -1)
	maps.Copy(out, ends)
	return out, none, err
}

// withinLog clamps offsets to the range of their logs.
func (g *consumerGroups) withinLog(wanted map[kafka.TopicPartition]int64) (map[kafka.TopicPartition]int64, error) {
	keys := (&resetPlan{offsets: wanted}).keys()
	starts, err := g.offsetsAt(keys, -2)
	if err != nil {
		return nil, err
	}
	ends, err := g.offsetsAt(keys, -1)
	if err != nil {
		return nil, err
	}
	warn := func(text string) {
		g.Env.Log().Line("WARN", "org.apache.kafka.tools.consumer.group.GroupOffsetsResetter", text)
	}
	for _, k := range keys {
		if end := ends[k]; wanted[k] > end {
			warn(fmt.Sprintf("New offset (%d) is higher than latest offset for topic partition %s. Value will be set to %d.", wanted[k], k, end))
			wanted[k] = end
		} else if start := starts[k]; wanted[k] < start {
			warn(fmt.Sprintf("New offset (%d) is lower than earliest offset for topic partition %s. Value will be set to %d.", wanted[k], k, start))
			wanted[k] = start
		}
	}
	return wanted, nil
}

// fromCurrent implements --shift-by and --to-current.
func (g *consumerGroups) fromCurrent(id string, keys []kafka.TopicPartition) (map[kafka.TopicPartition]int64, error) {
	committed, err := g.current(id)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	var shift int64
	if g.Has(g.shiftBy) {
		if shift, _, err = g.Long(g.shiftBy); err != nil {
			return nil, err
		}
	}
	out := map[kafka.TopicPartition]int64{}
	var none []kafka.TopicPartition
	for _, k := range keys {
		c, ok := committed[k]
		switch {
		case ok && c.Offset >= 0:
			out[k] = c.Offset + shift
		case g.Has(g.shiftBy):
			return nil, client.IllegalArgument(fmt.Sprintf("Cannot shift offset for partition %s since there is no current committed offset", k))
		default:
			none = append(none, k)
		}
	}
	if g.Has(g.shiftBy) {
		return g.withinLog(out)
	}
	ends, err := g.offsetsAt(none, -1)
	if err != nil {
		return nil, err
	}
	for k, end := range ends {
		out[k] = end
	}
	return out, nil
}

// offsetsInFile implements --from-file.
func (g *consumerGroups) offsetsInFile(id string) (map[kafka.TopicPartition]int64, error) {
	if g.inFile == nil {
		if err := g.readOffsetsFile(); err != nil {
			return nil, err
		}
	}
	if g.inFile[id] == nil {
		g.fail("No reset plan for group " + id + " found.")
		return nil, nil
	}
	return g.withinLog(g.inFile[id])
}

// topicsInclude reports whether --topic names a partition, or is absent.
func (g *consumerGroups) topicsInclude(k kafka.TopicPartition) bool {
	return !g.Has(g.topic) || slices.ContainsFunc(g.All(g.topic), func(arg string) bool {
		some, err := topicArg(arg)
		return arg == k.Topic || (err == nil && slices.Contains(some, k))
	})
}

// readOffsetsFile sets inFile. It checks the lines of all groups before the first one is changed.
func (g *consumerGroups) readOffsetsFile() error {
	path, groups := g.All(g.fromFile)[0], g.All(g.group)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return client.RuntimeError(&client.JavaError{Class: "java.nio.file.NoSuchFileException", Text: path})
	}
	if err != nil {
		return err
	}
	// The tools would print their usage below other errors, or end with status 0.
	refuse := func(err error) error {
		g.Env.Errorf("Error: %v. No offsets were changed.", err)
		return tool.Exit(1)
	}
	rows, err := parseOffsetRows(path, text, groups)
	if err != nil {
		return refuse(err)
	}
	g.inFile = map[string]map[kafka.TopicPartition]int64{}
	var keys []kafka.TopicPartition
	lines, others := map[kafka.TopicPartition]int{}, map[string]bool{}
	for _, r := range rows {
		if len(groups) > 0 && !slices.Contains(groups, r.group) {
			if !others[r.group] {
				g.Env.Log().Line("WARN", "highwater", fmt.Sprintf("%s, line %d: ignoring the offsets of group %q, which no --group names.", path, r.line, r.group))
			}
			others[r.group] = true
			continue
		}
		if !g.topicsInclude(r.TopicPartition) {
			return refuse(fmt.Errorf("%s, line %d: --%s doesn't name %v. Leave that option out, or remove the line", path, r.line, g.topic.Names[0], r.TopicPartition))
		}
		if g.inFile[r.group] == nil {
			g.inFile[r.group] = map[kafka.TopicPartition]int64{}
		}
		g.inFile[r.group][r.TopicPartition] = r.offset
		if lines[r.TopicPartition] == 0 {
			keys, lines[r.TopicPartition] = append(keys, r.TopicPartition), r.line
		}
	}
	g.expect(slices.Values(keys))
	unknown, err := g.admin.UnknownPartitions("describeTopics", keys)
	if err != nil {
		return client.RuntimeError(client.ExecutionError(err))
	}
	if len(unknown) > 0 {
		return refuse(tool.LineError(path, lines[unknown[0]], fmt.Errorf("the partitions %q do not exist", tool.JoinStrings(unknown, ","))))
	}
	return nil
}

var offsetOfZone = regexp.MustCompile(`([+-]\d\d)(:?\d\d)?$`)

// dateTime parses the argument of --to-datetime like Kafka: the default time zone is UTC, and the
// seconds are optional.
func dateTime(s string) (time.Time, error) {
	bad := func(text string) error { return &client.JavaError{Class: "java.text.ParseException", Text: text} }
	_, clock, ok := strings.Cut(s, "T")
	if !ok {
		return time.Time{}, bad("Error parsing timestamp. It does not contain a 'T' according to ISO8601 format")
	}
	layout := "2006-01-02T15:04:05"
	if m := offsetOfZone.FindStringSubmatch(clock); m != nil {
		switch {
		case m[2] == "":
			layout += "-07"
		case m[2][0] == ':':
			layout += "-07:00"
		default:
			layout += "-0700"
		}
	} else if strings.HasSuffix(s, "Z") {
		layout += "Z07:00"
	}
	t, err := time.Parse(layout, s)
	if err != nil {
		return t, bad(fmt.Sprintf("Unparseable date: \"%s\"", s))
	}
	return t, nil
}

var isoDuration = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)^([-+]?)P(?:([-+]?\d+)D)?(T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?$`)
})

// javaDuration parses a duration like Java's Duration.parse: P1DT2H30M.
func javaDuration(s string) (time.Duration, error) {
	bad := &client.JavaError{Class: "java.time.format.DateTimeParseException", Text: "Text cannot be parsed to a Duration"}
	m := isoDuration().FindStringSubmatch(s)
	if m == nil || strings.EqualFold(m[3], "T") || (m[2] == "" && m[3] == "") {
		return 0, bad
	}
	total := new(big.Int)
	for i, unit := range map[int]time.Duration{2: 24 * time.Hour, 4: time.Hour, 5: time.Minute, 6: time.Second} { // the order doesn't matter for a sum
		if m[i] == "" {
			continue
		}
		n, ok := new(big.Int).SetString(strings.TrimPrefix(m[i], "+"), 10)
		if !ok {
			return 0, bad
		}
		total.Add(total, n.Mul(n, big.NewInt(int64(unit))))
	}
	if m[7] != "" {
		n, _ := strconv.ParseInt((m[7] + "000000000")[:9], 10, 64)
		if strings.HasPrefix(m[6], "-") {
			n = -n
		}
		total.Add(total, big.NewInt(n))
	}
	if !total.IsInt64() {
		return 0, bad
	}
	if m[1] == "-" {
		total.Neg(total)
	}
	return time.Duration(total.Int64()), nil
}
