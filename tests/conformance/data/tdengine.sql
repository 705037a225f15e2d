CREATE STABLE awkward.kinds (ts TIMESTAMP, i BIGINT, u BIGINT UNSIGNED, f FLOAT, d DOUBLE, b BOOL, v VARCHAR(40), n NCHAR(20), raw VARBINARY(20)) TAGS (site NCHAR(10), line INT)
INSERT INTO awkward.k1 USING awkward.kinds TAGS ('南厂', 1) VALUES ('2026-12-01 00:00:00.000001', -9223372036854775807, 18446744073709551615, 0.1, 1e300, true, 'a,b "q"', '🏭 x', '\x01ff') ('2026-12-01 00:00:00.000002', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO awkward.k2 USING awkward.kinds TAGS (NULL, NULL) VALUES ('2026-12-01 00:00:00', 1, 1, 3.4e38, 0.30000000000000004, false, 'NULL', '', '')
CREATE TABLE awkward.no_rows USING awkward.kinds TAGS ('', 3)
CREATE TABLE awkward.`Odd Name` (ts TIMESTAMP, `select` INT) COMMENT 'it''s odd'
INSERT INTO awkward.`Odd Name` VALUES ('2026-12-01 00:00:00', 1)
CREATE TABLE awkward.prices (ts TIMESTAMP, price DECIMAL(20, 4))
INSERT INTO awkward.prices VALUES ('2026-12-01 00:00:00', '-99999999.9999') ('2026-12-01 00:00:01', NULL)
CREATE STABLE awkward.documents (ts TIMESTAMP, v INT) TAGS (info JSON)
INSERT INTO awkward.doc1 USING awkward.documents TAGS ('{"a":1,"b":"x"}') VALUES ('2026-12-01 00:00:00', 1)
CREATE INDEX by_line ON awkward.kinds (line)
CREATE USER analyst PASS 'Secret-123x'

-- Queries
SELECT *, tbname FROM awkward.kinds
SELECT TAGS tbname, site, line FROM awkward.kinds
SELECT * FROM awkward.`Odd Name`
SELECT * FROM awkward.prices
SELECT ts, v, info->'a', info->'b' FROM awkward.documents
SHOW CREATE STABLE awkward.kinds
SELECT table_name, table_comment FROM information_schema.ins_tables WHERE db_name = 'awkward'
SELECT name FROM information_schema.ins_users
SELECT count(n), sum(n) FROM bulk.readings
