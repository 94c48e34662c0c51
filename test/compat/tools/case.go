package tools

import (
	"encoding/json"
	"fmt"
	"os"
)

// Case is an invocation of a tool, with the result of Kafka's tool.
type Case struct {
	Name    string            `json:"name"`
	Argv    []string          `json:"argv"`
	Setup   [][]string        `json:"setup"`   // steps before the invocation; see Runner.setup
	Files   map[string]string `json:"files"`   // written to {FILES}; the prefix "b64:" means base64
	Stdin   *string           `json:"stdin"`   // nil means no standard input
	Timeout int               `json:"timeout"` // in seconds

	Exit   Exit     `json:"exit"`
	Stdout []string `json:"stdout"` // normalised; {USAGE} is a usage text, {TRACE} a stack trace
	Stderr []string `json:"stderr"`

	UsageOnly bool        `json:"usage_only"` // treat a usage text and the text before it as one
	Sort      bool        `json:"sort"`       // ignore the order of the lines
	Keep      string      `json:"keep"`       // compare only these lines of standard output
	AnyOrder  bool        `json:"any_order"`  // ignore the order of the words in each line
	Log       bool        `json:"log"`        // also compare log lines at level ERROR and FATAL
	Ignore    []string    `json:"ignore"`     // streams that are not compared
	First     int         `json:"first"`      // if set, compare only the first N lines
	Normalise [][2]string `json:"normalise"`  // Python regular expressions and replacements
}

// Exit is an exit status. Timeout is set if the tool had to be stopped.
type Exit struct {
	Status  int
	Timeout bool
}

// UnmarshalJSON reads a number or "timeout".
func (e *Exit) UnmarshalJSON(b []byte) error {
	if string(b) == `"timeout"` {
		e.Timeout = true
		return nil
	}
	return json.Unmarshal(b, &e.Status)
}

func (e Exit) String() string {
	if e.Timeout {
		return "timeout"
	}
	return fmt.Sprint(e.Status)
}

// Load reads the cases of one tool from a file.
func Load(path string) ([]Case, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var out []Case
	if err := json.Unmarshal(b, &out); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return out, nil
}

// asks reports whether the case is read-only, so that the cluster needn't settle after it.
func (c *Case) asks() bool {
	for _, a := range c.Argv {
		switch a {
		case "--describe", "--list", "--generate", "describe", "list":
			return true
		}
	}
	return false
}
