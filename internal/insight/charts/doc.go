// Package charts keeps a broker's last six hours for the console's charts: its rates, latencies
// and lag, the rates of its busiest topics, and the lag of the groups that are furthest behind.
//
// It is pure, and needs at most 10 MB. An idle topic costs no work. A value is Unknown if nobody
// measured it, and 0 if nothing happened. Package chartsloop feeds it. Start reading at History.
package charts
