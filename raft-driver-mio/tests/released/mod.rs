//! Data and programs of earlier releases keep working.
