package rulefile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

func mapper(t *testing.T, v Version, file string) *Mapper {
	t.Helper()
	f, err := Parse([]byte(file), v)
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return NewMapper(f)
}

// scrape returns the lines without the help, and the error.
func scrape(ctx context.Context, m *Mapper, collect func(jolokia.AddFunc)) string {
	var out strings.Builder
	samples, err := m.Map(ctx, collect)
	err = errors.Join(err, samples.Write(&out, func(string) bool { return true }))
	var lines []string
	for line := range strings.Lines(out.String()) {
		if !strings.HasPrefix(line, "# HELP ") {
			lines = append(lines, strings.TrimSpace(strings.TrimPrefix(line, "# TYPE")))
		}
	}
	if err != nil {
		lines = append(lines, err.Error())
	}
	return strings.Join(lines, "; ")
}

func beans(add jolokia.AddFunc) {
	add("k.s:type=T,name=In,topic=a", "Count", int64(3))
	add("k.s:type=T,name=In,topic=b", "Count", int64(2e7))
	add(`k.l:type=Dir,logDir="/a"`, "MeanRate", 0.5)
	add("k.r:type=raft", "state", "leader")
}

func TestRules(t *testing.T) {
	f := func(v Version, file, want string) {
		t.Helper()
		m := mapper(t, v, file)
		for range 2 {
			if got := scrape(t.Context(), m, beans); got != want {
				t.Errorf("%s:\n got %s\nwant %s", file, got, want)
			}
		}
	}
	const dir, a = `k_l_Dir_MeanRate untyped; k_l_Dir_MeanRate{logDir="\"/a\""} 0.5`, `k_s_T_Count untyped; k_s_T_Count{name="In",topic="a"} 3.0`
	f(V1, "", dir+"; "+a+`; k_s_T_Count{name="In",topic="b"} 2.0E7`)
	f(V1, "rules: []", "")
	f(V1, `{"whitelistObjectNames":["k.s:*"],"blacklistObjectNames":["*:topic=b,*"]}`, a)
	f(V1, `{includeObjectNames: ["k.l:*"], whitelistObjectNames: ["k.s:*"]}`, dir)
	f(V1, `excludeObjectNameAttributes: {"k.s:topic=b,name=In,type=T": [Count]}`, dir+"; "+a)
	f(V1, `includeObjectNameAttributes: {"k.s:topic=a,name=In,type=T": [Count]}`, a)
	f(V1, `{lowercaseOutputName: yes, lowercaseOutputLabelNames: true, rules: [{pattern: mean_rate, attrNameSnakeCase: true, valueFactor: 4}]}`,
		`k_l_dir_mean_rate untyped; k_l_dir_mean_rate{logdir="\"/a\""} 2.0`)

	rule := func(v Version, rules, want string) { t.Helper(); f(v, "rules: [{"+rules+"}]", want) }
	rule(V1, `pattern: '(state): (?<s>.+)', name: '1--$10', value: 1, labels: {$1: '${s}\$', empty: ''}`, `_1_state0 untyped; _1_state0{state="leader$"} 1.0`)
	rule(V1, `pattern: 'state: (.+)', name: x, value: 1, cache: true, labels: {s: $1}`, `x untyped; x{s="<cache>"} 1.0`)
	rule(V1, `pattern: '(\w+)<type=Dir', name: first, name: $1`, "l untyped; l 0.5")
	rule(V1, `pattern: 'topic=(?!b)(?<t>.)>(<)', name: $1`, "a untyped; a 3.0")
	rule(V1, `pattern: Count, name: ''}, {pattern: '.*'`, dir)
	rule(V1, `pattern: (Count), value: $1}, {`, dir)
	rule(V1, `pattern: Count, name: $1}, {`, dir+`; rule 1: "$1" refers to a group that the pattern doesn't have`)

	rule(V0, `pattern: Mean, name: x, type: COUNTER`, "x_total counter; x 0.5")
	rule(V1, `pattern: Mean, name: x, type: COUNTER`, "x_total counter; x_total 0.5")
	rule(V0, `pattern: Mean, name: x_info_total, type: GAUGE`, "x_info_total gauge; x_info_total 0.5")
	rule(V1, `pattern: Mean, name: x_info_total, type: GAUGE`, "x gauge; x 0.5")
	rule(V0, `pattern: Count, name: x`, "x untyped; x 3.0")
	rule(V1, `pattern: a>, name: x, type: COUNTER}, {pattern: b>, name: x`,
		`x untyped; x{_objectname="k.s<type=T, name=In, topic=a><>Count"} 3.0; x{_objectname="k.s<type=T, name=In, topic=b><>Count"} 2.0E7`)
	f(V1, `{inferCounterTypeFromName: true, rules: [{pattern: Mean, name: x_total}]}`, "x_total counter; x_total 0.5")
}

// TestShortcuts compares a Mapper with a new one that knows nothing about its patterns.
func TestShortcuts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	parts := []string{"Count", "Count: ", "Count: 1", ":", " ", ".", "(.+)", `(\d)`, `(\d*)`, "[a-z]*", "([a-z-]+)", "(t|1)", "(t|)", "$", `\b`, "(?i:e)", "E?", "0{2}", "N", "-"}
	values := []any{int64(1), int64(100), int64(-2), 0.5, 1e9, math.NaN(), math.Inf(1), "text", "1"}
	for range 500 {
		var pattern string
		for range 1 + random.IntN(3) {
			pattern += parts[random.IntN(len(parts))]
		}
		file := fmt.Sprintf(`rules: [{pattern: '(%s)', name: x, value: 1, labels: {g: $%d}}, {}]`, pattern, min(random.IntN(8), 1))
		m, plain := mapper(t, V1, file), mapper(t, V1, file).file
		plain.rules[0].outline = outline{}
		for _, i := range random.Perm(len(values)) {
			collect := func(add jolokia.AddFunc) { add("k:type=T", "Count", values[i]) }
			if got, want := scrape(t.Context(), m, collect), scrape(t.Context(), NewMapper(plain), collect); got != want {
				t.Fatalf("%s with %v:\n got %s\nwant %s", file, values[i], got, want)
			}
		}
	}
}

func TestResultsAreKept(t *testing.T) {
	m := mapper(t, V1, `rules: [{pattern: 'state: (.+)'}, {pattern: 'topic=(.+)><>(Count|Value)', name: $1}]`)
	scrape(t.Context(), m, beans)
	done, cancel := context.WithCancel(t.Context()) // nothing is matched any more
	cancel()
	got := scrape(done, m, func(add jolokia.AddFunc) {
		add("k.s:type=T,name=In,topic=a", "Count", int64(4))
		add("k.s:type=T,name=In,topic=c", "Count", int64(5))
	})
	if got != "a untyped; a 4.0; context canceled" || len(m.results) != 1 {
		t.Errorf("got %s, and %d results", got, len(m.results))
	}
}

func TestSlowPattern(t *testing.T) {
	m := mapper(t, V1, `rules: [{pattern: Mean, name: x}, {pattern: '((.*)*)*\1(?=!)'}, {}]`)
	m.file.rules[1].pattern.backtracking.MatchTimeout = time.Millisecond
	if got := scrape(t.Context(), m, beans); got != "x untyped; x 0.5; rule 2: "+ErrSlow.Error() || len(m.results) != 1 {
		t.Errorf("got %s, and %d results", got, len(m.results))
	}
}

func TestInvalidFiles(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		if _, err := Parse([]byte(file), V1); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
	}
	f("rules: [", "line 1")
	f("httpServer: sesame", "line 1")
	f("httpServer: {password: *sesame}", "unknown anchor")
	f("httpServer: &a {ssl: *a}", "contains itself")
	f("rules: [{}, {pattern: '('}]", "rule 2: ")
	f("rules: [{pattern: '[a-z&&[^b]]'}]", "&&")
	f("rules: [{name: x}]", "needs a pattern")
	f("rules: [{pattern: x, labels: {a: b}}]", "need a name")
	f("rules: [{valueFactor: x}]", "not a number")
	f("excludeObjectNames: [kafka]", "object name kafka")
}
