'use strict';
const form = document.querySelector('form.filter');
const rows = [...document.querySelectorAll('data')].map((data) => ({
  row: data.closest('tr'), facets: new Set(data.value.split('\n')), text: data.textContent,
}));
const facts = JSON.parse(document.getElementById('facts').textContent);
const comparison = document.getElementById('comparison');

const filter = () => {
  const facets = [...form.querySelectorAll('select')].filter((one) => one.value).map((one) => `${one.name}=${one.value}`);
  const words = form.text.value.toLowerCase().split(/\s+/);
  let count = 0;
  for (const { row, facets: own, text } of rows) {
    row.hidden = !(facets.every((one) => own.has(one)) && words.every((word) => text.includes(word)));
    count += !row.hidden;
  }
  document.getElementById('count').textContent = `${count} of ${rows.length} runs`;
};

const add = (parent, name, text) => {
  const element = parent.appendChild(document.createElement(name));
  element.textContent = text ?? '';
  return element;
};

const compare = () => {
  const ids = [...document.querySelectorAll('input[name=run]:checked')].map((box) => box.value);
  comparison.replaceChildren();
  if (ids.length !== 2) {
    add(comparison, 'p', `Select exactly two runs in the list (currently ${ids.length}).`);
  } else {
    const all = ids.map((id) => facts[id]);
    add(comparison, 'p', `First: ${ids[0]}. Second: ${ids[1]}. Rows that differ are shown in bold.`);
    for (const group of new Set(all.flat().map((fact) => fact.group))) {
      add(comparison, 'h2', group);
      const table = add(comparison, 'table');
      table.className = 'sides';
      const head = add(add(table, 'thead'), 'tr');
      ['', 'First', 'Second'].forEach((text) => add(head, 'th', text));
      const body = add(table, 'tbody');
      for (const name of new Set(all.flat().filter((fact) => fact.group === group).map((fact) => fact.name))) {
        const same = all.map((of) => of.find((fact) => fact.group === group && fact.name === name));
        const values = same.map((fact) => fact?.status ?? fact?.value ?? '–');
        const row = add(body, 'tr');
        row.className = values[0] === values[1] ? '' : 'differs';
        add(row, 'th', name);
        values.forEach((value) => add(row, 'td', value));
      }
    }
  }
  comparison.focus();
};

form.addEventListener('input', filter);
form.addEventListener('submit', (event) => event.preventDefault());
document.getElementById('compare').addEventListener('click', compare);
// After Back, the browser restores the form only once the script has run.
window.addEventListener('pageshow', filter);
filter();
