

---- The tables, columns and indexes that are new in version 1.5
