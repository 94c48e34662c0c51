// Package topicrules decides whether a topic meets the rules that an operator has set below
// highwater.topic.rules.
//
// The controller refuses the changes that break a rule, and doctor lists the topics that do. No
// rule is set by default. Start reading at Rules.Check.
package topicrules
