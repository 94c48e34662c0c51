package inspect

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/observe/jolokia"
)

// RunJMX implements kafka-jmx. It reads the MBeans with Jolokia's protocol instead of Java's RMI.
func RunJMX(e *tool.Env) int { return runJMX(e, 10*time.Second) }

// jmxRetry is Kafka's pause between attempts to connect, and to find the MBeans.
const jmxRetry = 100 * time.Millisecond

// jmxTool is one run of kafka-jmx.
type jmxTool struct {
	*tool.Env
	patience time.Duration // for the connection, and again for the MBeans
	agent    *jmxAgent

	queries         []string
	patterns        []bool // for each query
	attributes      []string
	interval        time.Duration // negative for a single report
	dates, format   string
	hasDates, waits bool
}

func runJMX(e *tool.Env, patience time.Duration) int {
	t := &jmxTool{Env: e, patience: patience}
	return tool.Run(t.run, func(err error) {
		e.Errorf("%s", err.Error())
		if _, ok := errors.AsType[tool.Terse](err); !ok {
			tool.PrintTrace(e, err)
		}
	})
}

func (t *jmxTool) parse() error {
	a := tool.NewCommandLine(t.Env)
	names := a.Value("object-name", "name", "The name of an MBean, or a pattern with wildcards. May be repeated. The default is all MBeans.")
	attributes := a.Value("attributes", "name", "The attributes to print, separated by commas. The default is all.")
	interval := a.Value("reporting-interval", "ms", "The time between two reports. -1 is the same as --one-time.").Default("2000")
	once := a.Optional("one-time", "one-time", "Print a single report.")
	dates := a.Value("date-format", "format", "The format of the time, as a pattern for java.text.SimpleDateFormat.")
	url := a.Value("jmx-url", "service-url", "The node's highwater.http.listener: http://HOST:PORT, or its host and port in a JMX URL.").
		Default("service:jmx:rmi:///jndi/rmi://:9999/jmxrmi")
	format := a.Value("report-format", "report-format", "One of original, properties, csv and tsv.").Default("original")
	login := a.Value("jmx-auth-prop", "jmx-auth-prop", "USER=PASSWORD, from highwater.http.users.")
	secure := a.Value("jmx-ssl-enable", "ssl-enable", "Use TLS, with the stores that javax.net.ssl properties in KAFKA_OPTS name.")
	wait := a.Flag("wait", "Wait until the MBeans exist. Has no effect with a pattern.")
	if err := a.ParseOrHelp("Dump JMX values to standard output."); err != nil {
		return err
	}
	given := map[*tool.Option]string{}
	for _, o := range []*tool.Option{attributes, dates, url, format, login} {
		var err error
		if given[o], err = a.Get(o); err != nil {
			return err
		}
	}
	millis, _, err := a.Int(interval)
	if err := cmp.Or(err, tool.CheckDateFormat(given[dates])); err != nil {
		return err
	}
	t.interval = duration.Millis(millis)
	if a.Has(once) {
		t.interval = -1
	}
	t.attributes = strings.FieldsFunc(given[attributes], func(c rune) bool { return c == ',' })
	t.dates, t.hasDates, t.format, t.waits = given[dates], a.Has(dates), strings.ToLower(given[format]), a.Has(wait)
	t.queries = a.All(names)
	if len(t.queries) == 0 {
		t.queries = []string{"*:*"}
	}
	for _, text := range t.queries {
		name, err := jolokia.ParseName(text)
		if err != nil {
			return tool.Tersef("javax.management.MalformedObjectNameException: %v", err)
		}
		t.patterns = append(t.patterns, name.IsPattern())
	}
	// As in Kafka, any value of --jmx-ssl-enable enables TLS.
	t.agent, err = newJMXAgent(given[url], given[login], a.Has(secure))
	return err
}

func (t *jmxTool) run() error {
	if err := t.parse(); err != nil {
		return err
	}
	defer t.agent.http.CloseIdleConnections()
	if err := t.connect(); err != nil {
		return err
	}
	found, err := t.find()
	if err != nil {
		return err
	}
	var keys []string
	for {
		start := time.Now()
		values, complete, err := t.read(found)
		if err != nil {
			return err
		}
		if keys == nil {
			if len(values) == 0 && complete {
				return tool.Tersef("No matched attributes for the queried objects [%s].", strings.Join(t.queries, ", "))
			}
			keys = append([]string{"time"}, slices.Sorted(maps.Keys(values))...)
			if !complete {
				t.FailLine("Nothing is printed, because an MBean lacks one of these attributes: %s", strings.Join(t.attributes, ", "))
			} else if !slices.Contains([]string{"properties", "csv", "tsv"}, t.format) {
				t.Println(tool.Printable(`"` + strings.Join(keys, `","`) + `"`))
			}
		}
		if complete {
			if err := t.report(keys, values); err != nil {
				return err
			}
		}
		if t.interval < 0 {
			return nil
		}
		if err := t.pause(t.interval - time.Since(start)); err != nil {
			return err
		}
	}
}

func (t *jmxTool) pause(d time.Duration) error {
	t.Flush()
	select {
	case <-time.After(d):
		return nil
	case <-t.Context.Done():
		return t.Stopped()
	}
}

// connect waits for the node. Unlike Kafka's tool, it only prints the first error.
func (t *jmxTool) connect() error {
	t.Errorf("Trying to connect to JMX url: %s", t.agent.given)
	for start, first := time.Now(), true; ; first = false {
		_, err := t.agent.ask(t.Context, []jmxRequest{{Type: "version"}})
		if _, refused := errors.AsType[tool.Terse](err); err == nil || refused {
			return err
		}
		if first {
			t.Errorf("Could not connect to JMX url: %s. Exception: %v.", t.agent.given, err)
		}
		if time.Since(start) >= t.patience {
			t.Hint = "Highwater has no RMI. --jmx-url needs the host and the port of the node's highwater.http.listener."
			return tool.Tersef("Could not connect to JMX url %s after %d ms.", t.agent.given, t.patience.Milliseconds())
		}
		if err := t.pause(jmxRetry); err != nil {
			return err
		}
	}
}

// find returns the names of the MBeans for each query.
func (t *jmxTool) find() ([][]string, error) {
	for start := time.Now(); ; {
		found, err := t.agent.search(t.Context, t.queries)
		if err != nil || !t.waits || slices.Contains(t.patterns, true) {
			return found, err
		}
		var missing []string
		for i, names := range found {
			if len(names) == 0 {
				missing = append(missing, t.queries[i])
			}
		}
		if len(missing) == 0 {
			return found, nil
		}
		if time.Since(start) >= t.patience {
			return nil, tool.Tersef("Could not find all requested object names after %d ms. Missing %s", t.patience.Milliseconds(), strings.Join(missing, ","))
		}
		if len(missing) < len(found) {
			t.Errorf("Could not find all object names, retrying")
		}
		if err := t.pause(jmxRetry); err != nil {
			return nil, err
		}
	}
}

// read returns the values by MBEAN:ATTRIBUTE. Without a pattern, Kafka's tool only prints them if
// they are complete: each MBean must have each attribute.
func (t *jmxTool) read(found [][]string) (values map[string]string, complete bool, err error) {
	results, err := t.agent.read(t.Context, t.queries, t.attributes)
	if err != nil {
		return nil, false, err
	}
	values, complete = map[string]string{}, true
	for i, names := range found {
		for _, name := range names {
			attributes := results[i]
			if t.patterns[i] {
				attributes, _ = attributes[name].(map[string]any)
			}
			n := 0
			for attribute, value := range attributes {
				if text, ok := jmxText(value); ok {
					values[name+":"+attribute] = text
					n++
				}
			}
			complete = complete && (n >= len(t.attributes) || slices.Contains(t.patterns, true))
			if results[i] == nil && !t.patterns[i] {
				return nil, false, tool.Tersef("javax.management.InstanceNotFoundException: %s", name)
			}
		}
	}
	return values, complete, nil
}

func (t *jmxTool) report(keys []string, values map[string]string) error {
	now := time.Now()
	values["time"] = strconv.FormatInt(now.UnixMilli(), 10)
	if t.hasDates {
		values["time"] = tool.FormatDate(t.dates, now)
	}
	row := make([]string, len(keys))
	for i, key := range keys {
		var ok bool
		if row[i], ok = values[key]; !ok {
			return tool.Tersef("javax.management.InstanceNotFoundException: %s", tool.Printable(key[:strings.LastIndexByte(key, ':')]))
		}
	}
	layout, ok := map[string]string{"properties": "%s=%s\n", "csv": "%s,\"%s\"\n", "tsv": "%s\t%s\n"}[t.format]
	if !ok {
		t.Println(strings.Join(row, ","))
		return nil
	}
	for i, key := range keys {
		t.Printf(layout, tool.Printable(key), row[i])
	}
	return nil
}
