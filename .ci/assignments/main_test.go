package main

import "testing"

func TestOnlyHiddenAssignmentsAreReported(t *testing.T) {
	for statement, want := range map[string]int{
		"if t.seal = f(); t.seal {}":         1,
		"if n++; n > 3 {}":                   1,
		"if n += 2; n > 3 {}":                1,
		"if a {} else if b = f(); b {}":      1,
		"switch n = f(); n {}":               1,
		"if n, err = f(); n > 0 {}":          1,
		"if n := f(); n > 0 {}":              0,
		"if err = f(); err != nil {}":        0,
		"if n, err = f(); errors.Is(err) {}": 0,
	} {
		found, err := findHidden("f.go", "package p; func _() { "+statement+" }")
		if err != nil || len(found) != want {
			t.Errorf("%s: found %v, %v, want %d", statement, found, err, want)
		}
	}
}
