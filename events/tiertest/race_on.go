//go:build race

package tiertest

const detectsRaces = true
