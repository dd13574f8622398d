module trireme/load

go 1.26.0
