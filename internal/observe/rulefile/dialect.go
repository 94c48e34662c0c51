package rulefile

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// javaClasses has the members of the classes that our engines lack, or define differently. The
// same escape with a capital letter negates a class.
var javaClasses = map[string]string{
	`\h`:         " \t\u00a0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
	`\v`:         "\n-\r\u0085\u2028\u2029",
	`\p{Lower}`:  `a-z`,
	`\p{Upper}`:  `A-Z`,
	`\p{Alpha}`:  `a-zA-Z`,
	`\p{Digit}`:  `0-9`,
	`\p{Alnum}`:  `a-zA-Z0-9`,
	`\p{XDigit}`: `0-9a-fA-F`,
	`\p{Punct}`:  `!-/:-@\x5b-\x60{-~`,
	`\p{Graph}`:  `!-~`,
	`\p{Print}`:  ` -~`,
	`\p{Blank}`:  ` \t`,
	`\p{Space}`:  ` \t-\r`,
	`\p{Cntrl}`:  `\x00-\x1f\x7f`,
	`\p{ASCII}`:  `\x00-\x7f`,
}

// patternToken matches a quotation, an escape, the start of a class, && or one character. A ] at
// the start of a class is a member.
var patternToken = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|\z)|\\[pP]\{\w+\}|\\.|\[:\^?[a-z]+:\]|\[\^?\]?|&&|.`)

// translate rewrites one of Java's patterns for both engines. It refuses the classes that they
// would misread.
func translate(pattern string) (string, error) {
	var out strings.Builder
	tokens := patternToken.FindAllString(pattern, -1)
	depth := 0        // of classes
	afterSet := false // the last token began or ended a set, so a dash makes no range
	for i, token := range tokens {
		members, negated := javaClass(token)
		opens := token[0] == '[' && !strings.HasPrefix(token, "[:")
		closes := token == "]" && depth > 0
		beforeSet := i+1 < len(tokens) && strings.Contains("[]", tokens[i+1][:1])
		switch {
		case depth > 0 && token == "&&":
			return "", errors.New("&& in a character class is not supported; list the characters")
		case depth > 0 && (negated || strings.HasPrefix(token, "[^")):
			return "", fmt.Errorf("%s in a character class is not supported; list the characters", token)
		case opens:
			depth++
			if depth > 1 {
				token = token[1:] // a class in a class adds its members
			}
			token = strings.ReplaceAll(token, "]", `\]`)
		case closes:
			depth--
			if depth > 0 {
				token = ""
			}
		case depth > 0 && token == "-" && (afterSet || beforeSet):
			token = `\x2d`
		case depth > 0 && members != "":
			token = members
		case negated:
			token = "[^" + members + "]"
		case members != "":
			token = "[" + members + "]"
		case token == `\_`:
			token = "_"
		case strings.HasPrefix(token, `\Q`):
			token = strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSuffix(token[2:], `\E`)), "-", `\x2d`)
		}
		afterSet = opens || closes || members != ""
		out.WriteString(token)
	}
	if depth > 0 {
		return pattern, nil // Java would refuse it, but our engines may take a [ for a member
	}
	return out.String(), nil
}

// javaClass returns the members of a class in javaClasses, or "" for another token.
func javaClass(token string) (members string, negated bool) {
	if len(token) < 2 || token[0] != '\\' {
		return "", false
	}
	positive := strings.ToLower(token[:2]) + token[2:]
	members = javaClasses[positive]
	return members, members != "" && positive != token
}
