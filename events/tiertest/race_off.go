//go:build !race

package tiertest

const detectsRaces = false
