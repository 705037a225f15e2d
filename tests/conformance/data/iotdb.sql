CREATE TIMESERIES root.awkward.d1.label WITH DATATYPE = TEXT TAGS (unit = 'none')
CREATE ALIGNED TIMESERIES root.awkward.d2 (whole INT64, part DOUBLE, flag BOOLEAN)
INSERT INTO root.awkward.d1 (time, label) VALUES (1767225600000, 'it''s "x"'), (1767225600001, '南厂 🏭'), (1767225600002, 'a,b')
INSERT INTO root.awkward.d2 (time, whole, part, flag) ALIGNED VALUES (1767225600000, 9223372036854775807, 0.1, true), (1767225600001, null, -3.5, false)
CREATE USER analyst 'Secret-123x-long'
GRANT READ_DATA ON root.awkward.** TO USER analyst

-- Queries
SELECT label FROM root.awkward.d1
SELECT whole, part, flag FROM root.awkward.d2
SHOW TIMESERIES root.awkward.**
LIST PRIVILEGES OF USER analyst
SELECT count(n), sum(n) FROM root.bulk*.* ALIGN BY DEVICE
