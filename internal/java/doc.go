// Package java imitates the parts of Java's library that show in Kafka's files, responses and
// output: the text of numbers, hash codes and the order of a HashMap, and the handling of strings.
//
// All functions are pure, and the package imports nothing of Highwater. Each file stands alone.
package java
