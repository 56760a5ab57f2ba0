package tiertest

import (
	testing "testing"
)

func Pick[T any](byDefault T, system T, soak T) T { panic(0) }
func Rapid(checks int)                            { panic(0) }
func Seed(t testing.TB) uint64                    { panic(0) }
func Soak(t testing.TB)                           { panic(0) }
func System(t testing.TB)                         { panic(0) }
func Tune() (cleanup func())                      { panic(0) }
func TuneUnlessBenchmarking() (cleanup func())    { panic(0) }
