package main

import (
	"cmp"
	"fmt"
	"log"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A table collects the values of each cell over the runs, and prints their median and range as Markdown.
type table struct {
	title         string
	rows, columns []string
	cells         map[[2]string][]float64
	hidesRanges   bool
}

func newTable(format string, arguments ...any) *table {
	return &table{title: fmt.Sprintf(format, arguments...), cells: map[[2]string][]float64{}}
}

func (t *table) add(row, column string, value float64) {
	log.Printf("%s: %s: %s", column, row, rounded(value))
	t.addQuietly(row, column, value)
}

func (t *table) addQuietly(row, column string, value float64) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	if !slices.Contains(t.columns, column) {
		t.columns = append(t.columns, column)
	}
	t.cells[[2]string{row, column}] = append(t.cells[[2]string{row, column}], value)
}

// addRatios adds a column with Trireme's value divided by the other system's in the same run.
func (t *table) addRatios(other string) {
	for _, row := range t.rows {
		for run, value := range t.cells[[2]string{row, other}] {
			t.add(row, "Ratio", t.cells[[2]string{row, ours}][run]/value)
		}
	}
}

// median is NaN for an empty cell.
func (t *table) median(row, column string) float64 {
	return quantile(t.cells[[2]string{row, column}], 0.5)
}

// sortBy orders the rows by a column, the empty cells first and then the lowest.
func (t *table) sortBy(column string) {
	slices.SortStableFunc(t.rows, func(a, b string) int { return cmp.Compare(t.median(a, column), t.median(b, column)) })
}

func (t *table) String() string {
	text := fmt.Sprintf("| %s | %s |\n|%s\n", t.title, strings.Join(t.columns, " | "), strings.Repeat(" --- |", 1+len(t.columns)))
	for _, row := range t.rows {
		text += "| " + row + " |"
		for _, column := range t.columns {
			values := t.cells[[2]string{row, column}]
			if len(values) > 0 {
				text += " " + rounded(t.median(row, column))
			}
			if len(values) > 1 && !t.hidesRanges {
				text += fmt.Sprintf(" (%s–%s)", rounded(slices.Min(values)), rounded(slices.Max(values)))
			}
			text += " |"
		}
		text += "\n"
	}
	return text
}

func quantile(values []float64, fraction float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	return slices.Sorted(slices.Values(values))[int(fraction*float64(len(values)))]
}

// rounded keeps two significant digits, and all before the decimal point.
func rounded(value float64) string {
	if value >= 10 {
		return strconv.FormatFloat(value, 'f', 0, 64)
	}
	return strconv.FormatFloat(value, 'g', 2, 64)
}
