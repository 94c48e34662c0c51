// Package clusterview asks all nodes of a running cluster for its state, and explains what is wrong
// with it. The tools safe, drain, balance, roll and doctor use it, and so does the console. It
// needs only Kafka's APIs, and sees what the client's user may see.
//
// A call waits for the goroutines with which it asks all brokers at once. Start reading at View,
// then Reader and Diagnosis.
package clusterview
