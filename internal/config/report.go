package config

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Level is the severity of a Finding.
type Level string

// The severity levels, most serious first. Advice is only relevant for a cluster that must survive
// the loss of a machine.
const (
	LevelError   Level = "error"   // the node won't start
	LevelMistake Level = "mistake" // the node starts, but probably not as intended
	LevelAdvice  Level = "advice"
	// LevelUnknown is for a problem here that may not exist where the node runs.
	LevelUnknown Level = "verify"
)

// Finding describes a problem in a file that should be fixed.
type Finding struct {
	Level Level  `json:"level"`
	Key   string `json:"key,omitempty"`
	Line  int    `json:"line,omitempty"` // 0 if it isn't about a specific line
	Text  string `json:"text"`
	Fix   string `json:"fix,omitempty"`
}

// ReportKey explains one key of a file.
type ReportKey struct {
	Key     string `json:"key"`
	Value   string `json:"value"` // Hidden for secrets
	Line    int    `json:"line,omitempty"`
	Type    string `json:"type,omitempty"` // empty if the key is unknown
	Default string `json:"default"`
	Valid   string `json:"valid,omitempty"`
	Update  string `json:"update,omitempty"`
	Effect  string `json:"effect"` // "in force", "no effect", "refused", "unknown"
	Why     string `json:"why,omitempty"`
	Doc     string `json:"doc,omitempty"`
}

// Report describes a node's configuration file and its problems.
type Report struct {
	File      string      `json:"file"`
	NodeID    int32       `json:"nodeId"`
	Roles     []string    `json:"roles"`
	Flows     []string    `json:"flows,omitempty"` // only in the report of a mirror's file
	Keys      []ReportKey `json:"keys"`
	Checklist []CheckItem `json:"checklist"`
	Findings  []Finding   `json:"findings"`

	node *lenient
}

// CheckItem is an item of the checklist for clusters that must survive the loss of a machine.
type CheckItem struct {
	OK   bool   `json:"ok"`
	Text string `json:"text"`
	Fix  string `json:"fix,omitempty"`
}

// lenient is a configuration that may contain errors. Unusable values are replaced by their
// defaults.
type lenient struct {
	p      *Properties
	static map[string]string
	broker *Broker // nil if the node would not start
	values map[string]Value
}

func (l *lenient) set(key string) bool          { _, ok := l.static[key]; return ok }
func (l *lenient) num(key string) int64         { return l.values[key].Int }
func (l *lenient) has(key, element string) bool { return indexOf(l.values[key].List, element) >= 0 }
func (l *lenient) flag(key string) bool         { return l.values[key].Bool }
func (l *lenient) text(key string) string       { return l.values[key].Text() }
func (l *lenient) show(key string) string       { return key + "=" + l.text(key) }
func (l *lenient) role(role string) bool        { return l.has("process.roles", role) }
func (l *lenient) line(key string) int          { return l.p.Line(key) }
func (l *lenient) voters() []Voter {
	v, _ := parseVoters("", l.values["controller.quorum.voters"].List)
	return v
}
func (l *lenient) bootstrap() []HostPort {
	b, _ := parseBootstrap("", l.values["controller.quorum.bootstrap.servers"].List)
	return b
}
func (r *Report) add(f Finding) { r.Findings = append(r.Findings, f) }
func (r *Report) mistake(key, text, fix string) {
	r.add(Finding{LevelMistake, key, r.node.line(key), text, fix})
}
func (r *Report) advise(key, text, fix string) {
	r.add(Finding{LevelAdvice, key, r.node.line(key), text, fix})
}
func (r *Report) refuse(e *Error, fix string) {
	r.add(Finding{LevelError, e.Key, r.node.line(e.Key), e.Text, fix})
}
func (r *Report) refused(key string) (found bool) {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Level == LevelError && f.Key == key })
}

// Explain validates a node's properties like NewBroker, but continues after the first error.
// Variables must already be resolved. file is only copied into the report.
func Explain(file string, p *Properties) *Report {
	static := p.Map()
	synonyms(static)
	r := &Report{File: file, node: &lenient{p: p, static: static, values: make(map[string]Value)}, Keys: []ReportKey{}, Findings: []Finding{}, Checklist: []CheckItem{}}
	l := r.node
	sound := maps.Clone(static) // without invalid values, to find further errors
	for _, k := range BrokerTable.Keys {
		l.values[k.Name] = k.DefaultValue()
		text, ok := static[k.Name]
		switch {
		case ok:
			v, err := k.Parse(text)
			if err == nil && k.Type == Class && !knownClass(v.Str) {
				err = invalid(k.Name, v.Str, "Class "+v.Str+" could not be found.")
			}
			if err != nil {
				r.refuse(err.(*Error), fixOf(k, text))
				delete(sound, k.Name)
			} else {
				l.values[k.Name] = v
			}
		case k.Required:
			r.refuse(configError(k.Name, "Missing required configuration \"%s\" which has no default value.", k.Name), "Add "+k.Name+". "+k.Doc)
		}
	}
	var err error
	if l.broker, err = newBroker(sound, nil, nil, false); err != nil {
		if e := err.(*Error); !r.refused(e.Key) {
			r.refuse(e, FixOf(e))
		}
	} else {
		for _, not := range l.broker.refusals() {
			r.add(Finding{LevelError, not.Key, l.line(not.Key), not.Text, not.Hint})
		}
		for _, w := range l.broker.Warnings {
			r.mistake("", w, "")
		}
	}
	r.NodeID = int32(l.num("node.id"))
	r.Roles = append([]string{}, l.values["process.roles"].List...)
	r.explainKeys()
	r.checkKeys()
	r.checkEncoding()
	r.checkValues()
	r.checkSuperUsers()
	r.checkLogDirs()
	r.checkConflicts()
	r.checkListeners()
	r.checklist()
	r.Add()
	return r
}

// Broker returns the configuration without its invalid values, or nil if that isn't usable.
func (r *Report) Broker() *Broker { return r.node.broker }

// Add adds findings, and sorts all of them by level and line.
func (r *Report) Add(findings ...Finding) {
	r.Findings = append(r.Findings, findings...)
	rank := map[Level]int{LevelError: 0, LevelMistake: 1, LevelUnknown: 2, LevelAdvice: 3}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		if d := rank[a.Level] - rank[b.Level]; d != 0 {
			return d
		}
		return a.Line - b.Line
	})
}

// FixOf returns advice on how to fix an error returned by NewBroker.
func FixOf(e *Error) string {
	if _, name, ok := strings.Cut(e.Text, "No security protocol defined for listener "); ok {
		return fmt.Sprintf("Give it one in listener.security.protocol.map, for example %s:PLAINTEXT.", name)
	}
	k := BrokerTable.Lookup(e.Key)
	switch {
	case strings.Contains(e.Text, "must be included in the set of voters"):
		return "Add this node to controller.quorum.voters as ID@HOST:PORT, with the same line on all nodes, or correct node.id."
	case strings.Contains(e.Text, "must not be included in the set of voters"):
		return "Give this broker a node.id that is not in controller.quorum.voters. If it should also be a controller, set process.roles=broker,controller."
	case k != nil && k.Type == Class && strings.HasSuffix(e.Text, "could not be found."):
		return fmt.Sprintf("Java plug-ins can't be loaded. Remove %s, and replace what the plug-in did.", e.Key)
	case e.Key != "":
		return "Correct " + e.Key + " in the properties file, or in the --override option that sets it."
	}
	return "Correct the properties file or the --override options."
}

func fixOf(k *Key, text string) string {
	switch {
	case strings.Contains(text, "${"):
		return "The variable was not resolved: check that config.providers contains its provider, and that the source exists."
	case syntaxFix(text) != "":
		return syntaxFix(text)
	case k.Type == Class:
		return FixOf(&Error{ConfigException, k.Name, "Class could not be found."})
	case k.Type == Boolean:
		return "Use true or false."
	case k.Check != nil:
		return fmt.Sprintf("Use a value of type %s: %s.", strings.ToLower(k.Type.String()), k.Check)
	}
	return fmt.Sprintf("Use a value of type %s.", strings.ToLower(k.Type.String()))
}

// explainKeys adds an explanation of each key to the report.
func (r *Report) explainKeys() {
	for _, name := range r.node.p.Keys() {
		text, _ := r.node.p.Get(name)
		e := ReportKey{Key: name, Line: r.node.line(name), Value: Hidden, Effect: "unknown"}
		k := BrokerTable.Lookup(name)
		base, prefixed := listenerPrefix(name)
		if prefixed {
			k = BrokerTable.Lookup(base)
		}
		switch {
		case k != nil:
			e.Value = shownText(k, text)
			e.Type, e.Default, e.Update, e.Doc = strings.ToLower(k.Type.String()), k.Default, k.Update.String(), k.Doc
			if k.Null {
				e.Default = "null"
			}
			if k.Required {
				e.Default = "none: required"
			}
			if k.Check != nil {
				e.Valid = k.Check.String()
			}
			e.Effect, e.Why = k.Effect.String(), k.Why
			if prefixed && k.Effect == InForce && !perListener(base) {
				e.Effect, e.Why = NoEffect.String(), "it cannot be set for a single listener"
			}
			if k.Deprecated {
				e.Doc = strings.TrimSpace("Deprecated. " + e.Doc)
			}
		case knownPrefix(name):
			why, _ := noEffect(name, text)
			e.Value, e.Effect, e.Why = text, InForce.String(), why
			if why != "" {
				e.Effect = NoEffect.String()
			}
			if Secret(name) {
				e.Value = Hidden
			}
		default:
			if e.Key, e.Why = shownKey(name, text), hint(name); e.Key != Hidden && !Secret(name) && !strayOption(name, text) {
				e.Value = text
			}
		}
		r.Keys = append(r.Keys, e)
	}
}

func knownPrefix(name string) bool {
	_, listener := listenerPrefix(name)
	return !listener && prefixed(name)
}

const missingBackslash = "If it continues the line above, end that line with a backslash. Otherwise remove it."

// strayOption reports whether an unknown key looks like a JAAS option whose previous line lacks a
// backslash. Its value may be a password.
func strayOption(name, text string) bool {
	return hint(name) == "" && (!strings.Contains(name, ".") || strings.HasPrefix(name, "user_") || strings.ContainsAny(text, `"';`))
}

// shownKey hides an unknown key that looks like the rest of a value, such as a quoted password or a
// line of a private key.
func shownKey(name, text string) string {
	const pemLine = 64
	fragment := strings.ContainsAny(name, `"';+/`) || !strings.Contains(name, ".") && (len(name) >= pemLine || strings.Trim(text, "= ") == "")
	if fragment && BrokerTable.Lookup(name) == nil && !prefixed(name) && hint(name) == "" {
		return Hidden
	}
	return name
}

// checkKeys finds keys that are unused, repeated or deprecated.
func (r *Report) checkKeys() {
	l := r.node
	for _, name := range l.p.Keys() {
		if shownKey(name, l.static[name]) == Hidden {
			r.add(Finding{LevelMistake, "", l.line(name), "This line sets no known key.", missingBackslash})
			continue
		}
		if at := l.p.Earlier(name); at != nil {
			r.mistake(name, fmt.Sprintf("%s is set %d times in the file (also in line %s). The last one wins.", name, len(at)+1, joinInts(at)), "Keep only one.")
		}
		k := BrokerTable.Lookup(name)
		switch {
		case k == nil && !prefixed(name):
			what := hint(name)
			switch {
			case strayOption(name, l.static[name]):
				r.mistake(name, name+" is unknown and has no effect.", missingBackslash)
			case what == "":
				r.mistake(name, name+" is unknown and has no effect.", "Remove it, unless it belongs to a Kafka plug-in.")
			case strings.HasPrefix(what, "no such key; did you mean "):
				r.mistake(name, name+" is unknown and has no effect.", "Did you mean "+strings.TrimPrefix(what, "no such key; did you mean "))
			default:
				r.mistake(name, name+": "+what+".", "Remove it from the file.")
			}
		case k != nil && k.Deprecated:
			fix := "Remove it."
			if name == "broker.id" {
				fix = "Use node.id instead."
			}
			r.advise(name, name+" is deprecated.", fix)
		}
		if base, ok := listenerPrefix(name); ok && BrokerTable.Lookup(base) != nil {
			rest := strings.TrimPrefix(name, "listener.name.")
			listener := rest[:strings.IndexByte(rest, '.')]
			switch {
			case listener != strings.ToLower(listener):
				r.mistake(name, name+" is ignored: the listener's name must be in lower case.", "Write "+strings.Replace(name, listener, strings.ToLower(listener), 1)+".")
			case listener == "http" && l.text(httpListenerKey) != "":
			case l.broker != nil && l.broker.Protocols[strings.ToUpper(listener)] == "":
				r.mistake(name, fmt.Sprintf("%s is ignored: there is no listener %s.", name, strings.ToUpper(listener)), "Correct the name, or remove the line.")
			}
		}
	}
}

// checkEncoding finds keys that Kafka would read differently.
func (r *Report) checkEncoding() {
	for _, name := range r.node.p.FileOrder() {
		v, differs := r.node.p.Misread(name)
		switch {
		case !differs, shownKey(name, r.node.static[name]) == Hidden:
		case v == "":
			r.advise(name, "Kafka would not find "+name+" in this file, because it doesn't support byte order marks.", "If Kafka should also read this file, save it as UTF-8 without a byte order mark.")
			return // this may affect every key, so one finding is enough
		default:
			r.advise(name, "Kafka would read a different value for "+name+", because it reads every file as ISO 8859-1.", `If Kafka should also read this file, write such characters as escapes: \u00E4 for ä.`)
		}
	}
}

// syntaxFix returns advice for a value with quotes or a trailing comment, or "". Properties files
// support neither.
func syntaxFix(text string) string {
	text = strings.TrimSpace(text)
	switch {
	case len(text) > 1 && (text[0] == '"' || text[0] == '\'') && text[len(text)-1] == text[0]:
		return "Remove the quotes: they are part of the value."
	case strings.Contains(text, " #") || strings.Contains(text, "\t#"):
		return "Move the comment to its own line: it is part of the value."
	}
	return ""
}

// checkValues finds quotes and comments in values that are valid nevertheless, such as paths.
func (r *Report) checkValues() {
	for _, name := range r.node.p.Keys() {
		text, _ := r.node.p.Get(name)
		k, fix := BrokerTable.Lookup(name), syntaxFix(text)
		if k == nil || k.Type == Password || fix == "" {
			continue
		}
		if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Key == name && f.Fix == fix }) {
			r.mistake(name, fmt.Sprintf("The value of %s is %s.", name, text), fix)
		}
	}
}

var commaBeforeUser = regexp.MustCompile(`[,\s]User:`)

// checkSuperUsers finds principals that aren't separated by semicolons.
func (r *Report) checkSuperUsers() {
	for p := range strings.SplitSeq(r.node.static["super.users"], ";") {
		if p = strings.TrimSpace(p); commaBeforeUser.MatchString(p) {
			r.mistake("super.users", fmt.Sprintf("super.users takes %q as the name of one user.", p), "Separate principals with semicolons.")
		}
	}
}

// checkLogDirs finds log directories that are listed twice.
func (r *Report) checkLogDirs() {
	seen := map[string]int{}
	for dir := range strings.SplitSeq(r.node.static["log.dirs"], ",") {
		dir = path.Clean(strings.TrimSpace(dir))
		if seen[dir]++; seen[dir] == 2 {
			r.mistake("log.dirs", "log.dirs lists "+dir+" twice.", "List each directory once.")
		}
	}
}

func joinInts(list []int) string {
	s := make([]string, len(list))
	for i, n := range list {
		s[i] = fmt.Sprint(n)
	}
	return strings.Join(s, ", ")
}

// checkConflicts finds keys that contradict each other.
func (r *Report) checkConflicts() {
	l := r.node
	for _, family := range [][]string{
		{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
		{"log.roll.ms", "log.roll.hours"},
		{"log.roll.jitter.ms", "log.roll.jitter.hours"},
		{"log.dirs", "log.dir"},
	} {
		first := ""
		for _, k := range family {
			switch {
			case !l.set(k):
			case first == "":
				first = k
			default:
				r.mistake(k, fmt.Sprintf("%s is ignored, because %s is set.", l.show(k), l.show(first)), "Remove one of them.")
			}
		}
	}
	above := func(isr, factor, what string) {
		if l.num(isr) > l.num(factor) {
			r.mistake(isr, fmt.Sprintf("%s is greater than %s, so writes with acks=all to %s would always fail.", l.show(isr), l.show(factor), what),
				fmt.Sprintf("Raise %s, or set %s to at most %d.", factor, isr, l.num(factor)))
		}
	}
	above("min.insync.replicas", "default.replication.factor", "topics with the default settings")
	if l.role("broker") {
		above("transaction.state.log.min.isr", "transaction.state.log.replication.factor", "the transaction topic")
		above("share.coordinator.state.topic.min.isr", "share.coordinator.state.topic.replication.factor", "the share group state topic")
	}
	for _, k := range []string{"socket.request.max.bytes", "log.segment.bytes"} {
		if l.num("message.max.bytes") > l.num(k) {
			r.mistake("message.max.bytes", fmt.Sprintf("%s is greater than %s. Batches of that size are rejected anyway.", l.show("message.max.bytes"), l.show(k)), "Raise "+k+".")
		}
	}
	if n := l.num("log.retention.bytes"); n >= 0 && n < l.num("log.segment.bytes") {
		r.advise("log.retention.bytes", fmt.Sprintf("%s is less than %s. Only closed segments are deleted, so a partition may keep more than that.",
			l.show("log.retention.bytes"), l.show("log.segment.bytes")), "Lower log.segment.bytes.")
	}
	if !l.flag("log.cleaner.enable") {
		r.mistake("log.cleaner.enable", "Without the cleaner, compacted topics grow forever, including the offsets topic.", "Remove log.cleaner.enable.")
	}
	if !l.role("broker") && l.set("inter.broker.listener.name") {
		r.advise("inter.broker.listener.name", "A controller-only node has no inter-broker listener.", "Remove inter.broker.listener.name.")
	}
}

// CheckTogether finds contradictions between the files of multiple nodes of one cluster.
func CheckTogether(reports []*Report) []Finding {
	var out []Finding
	say := func(level Level, key, text, fix string) { out = append(out, Finding{level, key, 0, text, fix}) }
	nodes := make(map[int32][]string)
	racks := make(map[string]int)
	brokers, unracked := 0, 0
	for _, r := range reports {
		nodes[r.NodeID] = append(nodes[r.NodeID], r.File)
		if !r.node.role("broker") {
			continue
		}
		brokers++
		if rack := r.node.text("broker.rack"); rack != "" {
			racks[rack]++
		} else {
			unracked++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if files := nodes[id]; len(files) > 1 {
			say(LevelError, "node.id", fmt.Sprintf("node.id=%d is used by %s.", id, strings.Join(files, " and ")), "Give each node a unique id.")
		}
	}
	if len(racks) > 0 && unracked > 0 {
		say(LevelMistake, "broker.rack", fmt.Sprintf("%d of %d brokers have no broker.rack, so replicas are placed without regard to racks.", unracked, brokers), "Set broker.rack on all brokers.")
	}
	if len(racks) == 1 && brokers > 1 && unracked == 0 {
		say(LevelAdvice, "broker.rack", "All brokers are in one rack.", "Set broker.rack to the rack, zone or machine that can fail as a unit.")
	}
	for _, k := range []string{"controller.quorum.voters", "controller.quorum.bootstrap.servers", "default.replication.factor", "num.partitions", "min.insync.replicas",
		"unclean.leader.election.enable", "offsets.topic.num.partitions", "transaction.state.log.num.partitions", "broker.session.timeout.ms", "auto.create.topics.enable"} {
		values := make(map[string][]string)
		for _, r := range reports {
			values[r.node.text(k)] = append(values[r.node.text(k)], r.File)
		}
		if len(values) < 2 {
			continue
		}
		level := LevelAdvice
		if strings.HasPrefix(k, "controller.quorum.") {
			level = LevelMistake
		}
		var each []string
		for _, v := range slices.Sorted(maps.Keys(values)) {
			each = append(each, fmt.Sprintf("%q in %s", v, strings.Join(values[v], ", ")))
		}
		say(level, k, k+" differs: "+strings.Join(each, "; ")+".", "Use the same value on all nodes.")
	}
	usedBy := make(map[string]string)
	for _, r := range reports {
		if r.node.broker == nil {
			continue
		}
		for _, e := range append(slices.Clone(r.node.broker.AdvertisedBroker), r.node.broker.AdvertisedController...) {
			at := fmt.Sprintf("%s:%d", e.Host, e.Port)
			if other, taken := usedBy[at]; taken && other != r.File && e.Host != "" {
				say(LevelMistake, "advertised.listeners", fmt.Sprintf("%s and %s both advertise %s.", other, r.File, at), "Give each node its own address.")
			}
			usedBy[at] = r.File
		}
	}
	return out
}
