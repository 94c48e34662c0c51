// Package callstest lets a test send every call of the table without knowing its types.
package callstest
