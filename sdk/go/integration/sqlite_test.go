//go:build !vet

package integration

// The driver is in a file of its own, since go vet would take a minute to compile and analyze it.
import _ "modernc.org/sqlite"
