package tlsconf

import (
	"os"
	"strings"
)

// JavaOption returns the value of -Dname=value in the variables that Kafka's scripts pass to Java.
func JavaOption(name string) (value string) {
	for _, variable := range []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", "EXTRA_ARGS"} {
		for option := range strings.FieldsSeq(os.Getenv(variable)) {
			if v, ok := strings.CutPrefix(strings.Trim(option, `"'`), "-D"+name+"="); ok {
				value = strings.Trim(v, `"'`)
			}
		}
	}
	return value
}
