//go:build !linux && !darwin

package home

func birthTime(string) int64 { return 0 }

func machineID() string { return "" }
